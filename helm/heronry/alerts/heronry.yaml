# Alerts for Prometheus: name this file in `rule_files`. The chart makes a PrometheusRule of it.
#
# All nodes of a cluster are scraped with the same `job`, and those of two clusters with different ones. A label that is absent
# (`namespace` outside Kubernetes) is none.
#
# severity: critical   devices are out, or would be with the next mishap: somebody gets up for it
#           warning    somebody looks at it within the day
#
# What a node says of the others is what it sees, and one that is cut off sees them all dead. So of the cluster counts what at least half
# of the nodes say: avg(... > bool 0) >= 0.5.
groups:
  - name: heronry-cluster
    rules:
      # A mere core is ready without taking devices, so those count that have taken some. Two minutes are more than a restart takes.
      - alert: HeronryNobodyCanLogIn
        expr: |
          max by (namespace, job) (heronry_health_ready) == 0
          or max by (namespace, job) (
            heronry_health_ready and on (namespace, job, instance) heronry_edge_connections_opened_total > 0
          ) == 0
          or avg by (namespace, job) (heronry_health_problems{kind="no_edge"}) >= 0.5
          or absent(heronry_health_ready)
        for: 2m
        labels:
          severity: critical
        annotations:
          summary: No device can log in
          description: No node of {{ or $labels.job "heronry" }} takes devices, or Prometheus reaches none.
          runbook_url: docs/runbook.md#heronrynobodycanlogin

      # A new leader is there within seconds. A node that is cut off speaks of majorities, not of leaders, so one voice is enough for these.
      - alert: HeronryShardsStopped
        expr: |
          avg by (namespace, job) (heronry_health_problems{kind="no_majority"}) >= 0.5
          or max by (namespace, job) (heronry_health_problems{kind="no_leader"}) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: Shards without a majority or a leader
          description: Accounts of some shards of {{ $labels.job }} can neither log in nor get messages.
          runbook_url: docs/runbook.md#heronryshardsstopped

      # A restart, or another node in the place of a dead one, has had its time after a quarter of an hour.
      - alert: HeronryNextLossStops
        expr: avg by (namespace, job) (heronry_health_problems{kind="next_loss"}) >= 0.5
        for: 15m
        labels:
          severity: critical
        annotations:
          summary: The loss of one more node would stop shards
          description: Shards of {{ $labels.job }} work with the fewest replicas that they can work with.
          runbook_url: docs/runbook.md#heronrynextlossstops

      # A machine has started again after five minutes.
      - alert: HeronryCoreDead
        expr: avg by (namespace, job) (heronry_health_problems{kind="core_dead"} > bool 0) >= 0.5
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A core does not answer
          description: A node of {{ $labels.job }} that holds shards does not answer the others, or takes no part.
          runbook_url: docs/runbook.md#heronrycoredead

      # Copies go at 64 MiB a second (limits.link.bulk_bytes_per_second): an hour is enough for 200 GiB.
      - alert: HeronryFewReplicas
        expr: avg by (namespace, job) (heronry_health_problems{kind="few_replicas"} > bool 0) >= 0.5
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: Shards do not get the replicas that they should have
          description: Shards of {{ $labels.job }} have been on too few nodes for an hour, although there are others.
          runbook_url: docs/runbook.md#heronryfewreplicas

      # Replicas move apart by themselves where they can, and have the same hour for it.
      - alert: HeronryCriticalMachine
        expr: avg by (namespace, job, risk) (heronry_health_critical_machines > bool 0) >= 0.5
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: The death of one machine would stop shards or lose messages
          description: Nodes of {{ $labels.job }} that should not fail together share a machine.
          runbook_url: docs/runbook.md#heronrycriticalmachine

      # After a failover, idle sessions are copied in the background.
      - alert: HeronrySessionsUncopied
        expr: sum by (namespace, job, instance) (heronry_shard_sessions_uncopied) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: XMPP sessions would not survive the death of one machine
          description: "{{ $labels.instance }} leads {{ $value }} sessions that have no copy on another machine or in another zone."
          runbook_url: docs/runbook.md#heronrysessionsuncopied

      - alert: HeronrySplitStuck
        expr: avg by (namespace, job) (heronry_split_under_way) >= 0.5
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: A split of the shards does not end
          description: The shards of {{ $labels.job }} have been splitting for half an hour. No replica is moved or replaced during its attempts.
          runbook_url: docs/runbook.md#heronrysplitstuck

      # The loss of a node costs each shard one election at most, a restart of all nodes one or two.
      - alert: HeronryElections
        expr: |
          sum by (namespace, job) (increase(heronry_raft_elections_total[30m]))
            > 3 * max by (namespace, job) (sum by (namespace, job, instance) (heronry_health_shards))
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Shards change their leaders again and again
          description: '{{ $value | printf "%.0f" }} elections in {{ $labels.job }} within half an hour: nodes lose each other, or a disk is slow.'
          runbook_url: docs/runbook.md#heronryelections

  - name: heronry-nodes
    rules:
      # `up` alone does not say what is scraped: it is a broker if it said so within the last day.
      - alert: HeronryNodeDown
        expr: up == 0 and on (namespace, job, instance) last_over_time(heronry_build_info[1d])
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A node cannot be scraped
          description: Prometheus has not reached {{ $labels.instance }} for five minutes.
          runbook_url: docs/runbook.md#heronrynodedown

      # A start takes seconds, after a crash up to a minute. What somebody does to the node on purpose is left out.
      - alert: HeronryNodeNotReady
        expr: |
          heronry_health_ready == 0
          unless on (namespace, job, instance) heronry_health_problems{kind=~"drained|restoring|stopping"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A node takes no devices
          description: '{{ $labels.instance }} runs and is not ready: devices have to go to others.'
          runbook_url: docs/runbook.md#heronrynodenotready

      # An upgrade is one restart, and a second one if something was forgotten.
      - alert: HeronryRestarts
        expr: changes(process_start_time_seconds[1h]) >= 3 and on (namespace, job, instance) heronry_build_info
        labels:
          severity: warning
        annotations:
          summary: A node starts again and again
          description: '{{ $labels.instance }} has started {{ $value }} times within an hour.'
          runbook_url: docs/runbook.md#heronryrestarts

      # A dead core is missed by all and has an alert of its own; here only some miss it.
      - alert: HeronryLinkDown
        expr: |
          heronry_health_problems{kind="core_dead"} > 0
          unless on (namespace, job) avg by (namespace, job) (heronry_health_problems{kind="core_dead"} > bool 0) >= 0.5
          or heronry_health_problems{kind="link_cut"} > 0
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: Nodes do not reach each other
          description: '{{ $labels.instance }} knows of {{ $value }} links that are cut.'
          runbook_url: docs/runbook.md#heronrylinkdown

      # Nodes whose clocks differ by more than limits.link.clock_skew_max (5 s) make no new link. A machine sets its clock soon after it has started.
      - alert: HeronryClocksApart
        expr: sum by (namespace, job, instance) (increase(heronry_link_refusals_total{reason="clock_skew"}[5m])) > 0 or sum by (namespace, job, instance) (heronry_health_problems{kind="clock"}) > 0
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Clocks of nodes are apart
          description: '{{ $labels.instance }} has found that the clocks of nodes differ by seconds.'
          runbook_url: docs/runbook.md#heronryclocksapart

      # An error is what somebody should look at now.
      - alert: HeronryErrorsLogged
        expr: increase(heronry_log_lines_total{level="error"}[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: A node logs errors
          description: '{{ $labels.instance }} has logged {{ $value | printf "%.0f" }} errors within a quarter of an hour.'
          runbook_url: docs/runbook.md#heronryerrorslogged

      # One is too many: the audit log has gaps, too.
      - alert: HeronryLogLinesDropped
        expr: increase(heronry_log_lines_dropped_total[15m]) > 0
        labels:
          severity: warning
        annotations:
          summary: Log lines are lost
          description: Nobody reads the log of {{ $labels.instance }} fast enough, and {{ $value | printf "%.0f" }} lines were dropped.
          runbook_url: docs/runbook.md#heronryloglinesdropped

  - name: heronry-disks
    rules:
      # A disk that has not finished a write for a minute does not recover by itself; neither does a store that has given up.
      - alert: HeronryDiskFails
        expr: |
          max by (namespace, job, instance) (
            heronry_health_problems{kind=~"disk_stalled|replica_failed"} or heronry_storage_failures_total
          ) > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A disk hangs or fails
          description: The store of {{ $labels.instance }} cannot write. Its shards have one replica fewer, or have stopped if it is alone.
          runbook_url: docs/runbook.md#heronrydiskfails

      # An idle cluster tells its standby so once a minute. A node that is cut off knows an older time than the others.
      - alert: HeronryBackupBehind
        expr: min by (namespace, job) (heronry_backup_lag_seconds > 0) > 120
        for: 3m
        labels:
          severity: critical
        annotations:
          summary: The backup, or a standby, is behind
          description: A disaster would lose the last {{ $value | humanizeDuration }} of {{ $labels.job }}.
          runbook_url: docs/runbook.md#heronrybackupbehind

      - alert: HeronryBackupGap
        expr: sum by (namespace, job) (increase(heronry_backup_gaps_total[1h])) > 0
        labels:
          severity: warning
        annotations:
          summary: The backup has a gap
          description: Some times of {{ $labels.job }} cannot be restored.
          runbook_url: docs/runbook.md#heronrybackupgap

      - alert: HeronryDiskFull
        expr: heronry_health_problems{kind="disk_full"} > 0
        for: 1m
        labels:
          severity: critical
        annotations:
          summary: A disk is full
          description: '{{ $labels.instance }} accepts nothing that writes, until its disk has more room than limits.storage.disk_reserve_bytes.'
          runbook_url: docs/runbook.md#heronrydiskfull

      # Six hours and half an hour are longer than a compaction, which needs room for a while and gives it back.
      - alert: HeronryDiskFilling
        expr: |
          heronry_disk_free_bytes
          and (
            heronry_disk_free_bytes < 0.1 * heronry_disk_size_bytes
            or predict_linear(heronry_disk_free_bytes[6h], 24 * 3600) < 0 and heronry_disk_free_bytes < 0.5 * heronry_disk_size_bytes
          )
        for: 30m
        labels:
          severity: warning
        annotations:
          summary: A disk is filling
          description: '{{ $labels.instance }} has {{ $value | humanize1024 }}B left: less than a tenth, or what fills within a day as it goes now.'
          runbook_url: docs/runbook.md#heronrydiskfilling

      # Logins and stored messages wait for it. A good disk takes 1 ms, a bad network disk 20 ms.
      - alert: HeronryFsyncSlow
        expr: |
          histogram_quantile(0.99, sum by (namespace, job, instance, le) (rate(heronry_storage_fsync_seconds_bucket[10m]))) > 0.1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A disk is slow
          description: One of a hundred fsyncs of {{ $labels.instance }} takes {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#heronryfsyncslow

  - name: heronry-certificates
    rules:
      # What renews certificates does it weeks before; a week is left for somebody to find out why it did not. Certificates that live
      # for less than that want a lower threshold.
      - alert: HeronryCertificateEnds
        expr: |
          (
            label_replace(heronry_tls_certificate_expires_in_seconds, "shown_to", "devices", "", "")
            or label_replace(heronry_link_certificate_expires_in_seconds, "shown_to", "other nodes", "", "")
          ) < 7 * 86400 >= 86400
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: A certificate ends within a week
          description: The certificate that {{ $labels.instance }} shows to {{ $labels.shown_to }} ends in {{ $value | humanizeDuration }}.
          runbook_url: docs/runbook.md#heronrycertificateends
      # The last moment at which it can be renewed before devices, or the other nodes, refuse this one.
      - alert: HeronryCertificateEnds
        expr: |
          (
            label_replace(heronry_tls_certificate_expires_in_seconds, "shown_to", "devices", "", "")
            or label_replace(heronry_link_certificate_expires_in_seconds, "shown_to", "other nodes", "", "")
          ) < 86400
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A certificate ends within a day, or has ended
          description: >-
            The certificate that {{ $labels.instance }} shows to {{ $labels.shown_to }}
            {{ if lt $value 0.0 }}has ended{{ else }}ends in {{ $value | humanizeDuration }}{{ end }}.
          runbook_url: docs/runbook.md#heronrycertificateends

      # `heronry status` complains of certificates that end within three days, too: of those the alert above speaks.
      - alert: HeronryCertificateUnusable
        expr: |
          heronry_health_problems{kind="certificate"} > 0
          unless on (namespace, job, instance) heronry_tls_certificate_expires_in_seconds < 3 * 86400
          unless on (namespace, job, instance) heronry_link_certificate_expires_in_seconds < 3 * 86400
        for: 5m
        labels:
          severity: warning
        annotations:
          summary: A certificate or revocation list cannot be used
          description: '{{ $labels.instance }} goes on with the former certificate, has one for none of its domains, or has a revocation list that has run out.'
          runbook_url: docs/runbook.md#heronrycertificateunusable

  - name: heronry-devices
    rules:
      # Things stay connected, so that a third of them leaves within an hour has a reason, whatever it is. Below a hundred, one
      # socket strip is a third.
      - alert: HeronryDevicesGone
        expr: |
          sum by (namespace, job) (heronry_edge_connections{phase="bound"})
            < 0.7 * sum by (namespace, job) (heronry_edge_connections{phase="bound"} offset 1h)
          and sum by (namespace, job) (heronry_edge_connections{phase="bound"} offset 1h) >= 100
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: Many devices have gone
          description: '{{ $value | printf "%.0f" }} devices are connected to {{ $labels.job }}, less than 70 % of those an hour ago.'
          runbook_url: docs/runbook.md#heronrydevicesgone

      # A few devices with a wrong password try for ever; 0.5 a second is thirty that try every minute.
      - alert: HeronryLoginsFail
        expr: |
          sum by (namespace, job) (rate(heronry_edge_authentications_total{result!="done"}[10m])) > 0.5
          and sum by (namespace, job) (rate(heronry_edge_authentications_total{result!="done"}[10m]))
            > sum by (namespace, job) (rate(heronry_edge_authentications_total{result="done"}[10m]))
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Most logins fail
          description: '{{ $value | printf "%.1f" }} logins a second fail in {{ $labels.job }}, more than succeed.'
          runbook_url: docs/runbook.md#heronryloginsfail

      # Who had two edges and loses one needs twice the room at the other: 80 % is late for that, and early enough to add one.
      - alert: HeronryConnectionsNearBound
        expr: |
          sum by (namespace, job, instance) (heronry_edge_connections)
            / max by (namespace, job, instance) (heronry_edge_connections_max) > 0.8
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: An edge has almost as many connections as it can have
          description: '{{ $value | humanizePercentage }} of the connections that {{ $labels.instance }} can have are taken. It closes further ones.'
          runbook_url: docs/runbook.md#heronryconnectionsnearbound

      # From 5 s on (limits.before_auth.scheduling_delay_max) devices that connect are sent away. A fleet that comes back at once is served in minutes.
      - alert: HeronryEdgeBehind
        expr: heronry_edge_scheduling_delay_seconds > 1
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: An edge has more to do than it can
          description: Connections of {{ $labels.instance }} wait {{ $value | humanizeDuration }} for their turn.
          runbook_url: docs/runbook.md#heronryedgebehind

      # A mistyped address fails once. Stanzas that come back in every five minutes of twenty are for a partner that cannot be reached.
      - alert: HeronryFederationFails
        expr: sum by (namespace, job, condition) (increase(heronry_federation_bounces_total[5m])) > 5
        for: 20m
        labels:
          severity: warning
        annotations:
          summary: Stanzas do not reach other servers
          description: '{{ $labels.job }} has given up {{ $value | printf "%.0f" }} stanzas in five minutes: {{ $labels.condition }}.'
          runbook_url: docs/runbook.md#heronryfederationfails

      # A device that is away for long fills its store, and each further message is refused; that is for its owner. One a second is
      # sixty that are sent something every minute.
      - alert: HeronryQueuesOverflow
        expr: |
          sum by (namespace, job, reason) (
            rate(heronry_shard_stanzas_refused_total{reason=~"session-queue-full|store-full|forwards-full|forward-timeout|overload|outbox-full|mqtt-queue-full"}[10m])
          ) > 1
        for: 15m
        labels:
          severity: warning
        annotations:
          summary: Queues overflow
          description: '{{ $labels.job }} refuses {{ $value | printf "%.1f" }} stanzas a second: {{ $labels.reason }}.'
          runbook_url: docs/runbook.md#heronryqueuesoverflow

      # A single message counts. docs/promises/acknowledged.md has the causes; each is in this alert or in the next.
      - alert: HeronryMessagesLost
        expr: |
          sum by (namespace, job, cause) (
            increase(heronry_messages_lost_total{cause=~"mqtt-queue-full|mqtt-too-large|mqtt-session-expired|mqtt-shared-member|mqtt-shared-groups|mqtt-topic-replaced|store-full|federation|component|callback|items-evicted"}[15m])
          ) > 0
        labels:
          severity: warning
        annotations:
          summary: Acknowledged messages are lost
          description: '{{ $labels.job }} has lost {{ $value | printf "%.0f" }} messages in 15 minutes: {{ $labels.cause }}.'
          runbook_url: docs/runbook.md#heronrymessageslost

      # A client, a node's owner or an operator has asked for these, so some are usual.
      - alert: HeronryMessagesDiscarded
        expr: |
          sum by (namespace, job, cause) (
            increase(heronry_messages_lost_total{cause=~"mqtt-message-expired|mqtt-session-ended|session-ended|superseded|dropped|topic-evicted"}[15m])
          ) > 1000
        labels:
          severity: warning
        annotations:
          summary: Many acknowledged messages are discarded
          description: '{{ $labels.job }} has discarded {{ $value | printf "%.0f" }} messages in 15 minutes: {{ $labels.cause }}.'
          runbook_url: docs/runbook.md#heronrymessagesdiscarded

      # A shard that is full of topics which make room refuses nothing, so those do not count. After an upgrade or a
      # restore all do until they are reviewed, which takes half an hour for a million.
      - alert: HeronryPubsubNearlyFull
        expr: max by (namespace, job) (heronry_pubsub_nodes_needed_ratio) > 0.8
        for: 1h
        labels:
          severity: warning
        annotations:
          summary: A shard will soon take no new topics
          description: Nodes that do not make room take {{ $value | humanizePercentage }} of limits.pubsub.nodes_per_shard_max in a shard of {{ $labels.job }}.
          runbook_url: docs/runbook.md#heronrypubsubnearlyfull

      # Notifications take milliseconds, and those to a million subscribers seconds.
      - alert: HeronryPubsubBehind
        expr: max by (namespace, job) (heronry_fanout_behind_seconds) > 60
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: Notifications are late
          description: The oldest notification of {{ $labels.job }} has waited {{ $value | humanizeDuration }} for all its subscribers to be given it.
          runbook_url: docs/runbook.md#heronrypubsubbehind

  # One node reports all streams, and another takes over when it fails: so no rule here looks at `instance`.
  - name: heronry-streams
    rules:
      # A sink that works is seconds behind. Lag is measured at the stream, so it also grows when no process runs the sink.
      - alert: HeronrySinkBehind
        expr: max by (namespace, job, domain, stream, consumer) (heronry_consumer_lag_seconds{kind="sink"}) > 300
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A sink does not keep up
          description: The sink {{ $labels.consumer }} of {{ $labels.domain }} is {{ $value | humanizeDuration }} behind its stream.
          runbook_url: docs/runbook.md#heronrysinkbehind

      # Back ends work in batches and are deployed, so they get more time than sinks.
      - alert: HeronryConsumerBehind
        expr: max by (namespace, job, domain, stream, consumer) (heronry_consumer_lag_seconds{kind="queue"}) > 3600
        for: 10m
        labels:
          severity: warning
        annotations:
          summary: A consumer does not keep up
          description: The consumer {{ $labels.stream }}/{{ $labels.consumer }} of {{ $labels.domain }} is {{ $value | humanizeDuration }} behind.
          runbook_url: docs/runbook.md#heronryconsumerbehind

      # A single record counts: it was acknowledged to its device.
      - alert: HeronryRecordsMissed
        expr: |
          max by (namespace, job, domain, stream, consumer) (heronry_consumer_missed_records)
          - min by (namespace, job, domain, stream, consumer) (min_over_time(heronry_consumer_missed_records[15m])) > 0
        labels:
          severity: critical
        annotations:
          summary: Records are deleted before they are consumed
          description: '{{ $labels.stream }}/{{ $labels.consumer }} of {{ $labels.domain }} has missed {{ $value | printf "%.0f" }} records in 15 minutes.'
          runbook_url: docs/runbook.md#heronryrecordsmissed

      # A single record counts. It is kept, but only as long as the stream keeps any.
      - alert: HeronryDeadLetters
        expr: |
          max by (namespace, job, domain, stream, consumer) (heronry_consumer_dead_letters)
          - min by (namespace, job, domain, stream, consumer) (min_over_time(heronry_consumer_dead_letters[15m])) > 0
        labels:
          severity: warning
        annotations:
          summary: Records are given up
          description: '{{ $labels.stream }}/{{ $labels.consumer }} of {{ $labels.domain }} has given up {{ $value | printf "%.0f" }} records in 15 minutes.'
          runbook_url: docs/runbook.md#heronrydeadletters

      # A full stream takes a few publishes whenever its slowest consumer moves, so it need not refuse all the time.
      - alert: HeronryStreamRefuses
        expr: max by (namespace, job, domain, stream) (max_over_time(heronry_stream_refusing[2m])) > 0
        for: 5m
        labels:
          severity: critical
        annotations:
          summary: A full stream refuses publishes
          description: Devices cannot publish to the topics of the stream {{ $labels.stream }} of {{ $labels.domain }}.
          runbook_url: docs/runbook.md#heronrystreamrefuses
