# Unit tests of heronry.yaml: `promtool test rules heronry.test.yaml`.
#
# A group for each alert, which has its name. It fires for what is called `bad` and not for what is called `good`: the latter has something
# of it that is no reason to wake anybody, or not yet.
rule_files: [heronry.yaml]
evaluation_interval: 1m

tests:
  - name: HeronryNobodyCanLogIn
    interval: 1m
    input_series:
      # Two edges that wait for their cores; in the other cluster one does.
      - {series: 'heronry_health_ready{job="bad", instance="core"}', values: '1x30'}
      - {series: 'heronry_health_ready{job="bad", instance="edge-1"}', values: '1x10 0x20'}
      - {series: 'heronry_health_ready{job="bad", instance="edge-2"}', values: '1x10 0x20'}
      - {series: 'heronry_edge_connections_opened_total{job="bad", instance="core"}', values: '0x30'}
      - {series: 'heronry_edge_connections_opened_total{job="bad", instance="edge-1"}', values: '5x30'}
      - {series: 'heronry_edge_connections_opened_total{job="bad", instance="edge-2"}', values: '5x30'}
      - {series: 'heronry_health_ready{job="good", instance="edge-1"}', values: '1x10 0x20'}
      - {series: 'heronry_health_ready{job="good", instance="edge-2"}', values: '1x30'}
      - {series: 'heronry_edge_connections_opened_total{job="good", instance="edge-1"}', values: '5x30'}
      - {series: 'heronry_edge_connections_opened_total{job="good", instance="edge-2"}', values: '5x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryNobodyCanLogIn", alertstate="firing"})
        eval_time: 12m
        exp_samples: []
      - expr: count by (job) (ALERTS{alertname="HeronryNobodyCanLogIn", alertstate="firing"})
        eval_time: 14m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryNobodyCanLogIn, without an edge that answers
    interval: 1m
    input_series:
      - {series: 'heronry_health_ready{job="bad", instance="core"}', values: '1x30'}
      - {series: 'heronry_health_problems{job="bad", instance="core", kind="no_edge"}', values: '1x30'}
      - {series: 'heronry_health_ready{job="good", instance="core"}', values: '1x30'}
      - {series: 'heronry_health_problems{job="good", instance="core", kind="no_edge"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryNobodyCanLogIn", alertstate="firing"})
        eval_time: 10m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryNobodyCanLogIn, without any metrics
    interval: 1m
    input_series: []
    alert_rule_test:
      - alertname: HeronryNobodyCanLogIn
        eval_time: 10m
        exp_alerts:
          - exp_labels: {severity: critical}
            exp_annotations:
              summary: No device can log in
              description: No node of heronry takes devices, or Prometheus reaches none.
              runbook_url: docs/runbook.md#heronrynobodycanlogin

  - name: HeronryShardsStopped
    interval: 1m
    input_series:
      # One of three is left and sees no majority; one of three is cut off, and it alone sees none.
      - {series: 'heronry_health_problems{job="bad", instance="1", kind="no_majority"}', values: '1x10'}
      - {series: 'heronry_health_problems{job="good", instance="1", kind="no_majority"}', values: '1x10'}
      - {series: 'heronry_health_problems{job="good", instance="2", kind="no_majority"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="good", instance="3", kind="no_majority"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="bad without a leader", instance="1", kind="no_leader"}', values: '1x10'}
      - {series: 'heronry_health_problems{job="bad without a leader", instance="2", kind="no_leader"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="bad without a leader", instance="3", kind="no_leader"}', values: '0x10'}
      # A leader is elected, and some time later another one.
      - {series: 'heronry_health_problems{job="good", instance="1", kind="no_leader"}', values: '0 0 1 0 0 0 1 0 0 0'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryShardsStopped", alertstate="firing"})
        eval_time: 7m
        exp_samples:
          - {labels: '{job="bad"}', value: 1}
          - {labels: '{job="bad without a leader"}', value: 1}

  - name: HeronryNextLossStops
    interval: 1m
    input_series:
      - {series: 'heronry_health_problems{job="bad", instance="1", kind="next_loss"}', values: '1x30'}
      - {series: 'heronry_health_problems{job="bad", instance="2", kind="next_loss"}', values: '1x30'}
      # Nodes are upgraded one after the other.
      - {series: 'heronry_health_problems{job="good", instance="1", kind="next_loss"}', values: '1x10 0x1 1x10 0x1 1x10'}
      - {series: 'heronry_health_problems{job="good", instance="2", kind="next_loss"}', values: '1x10 0x1 1x10 0x1 1x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryNextLossStops", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryCoreDead
    interval: 1m
    input_series:
      - {series: 'heronry_health_problems{job="bad", instance="1", kind="core_dead"}', values: '1x10'}
      - {series: 'heronry_health_problems{job="bad", instance="2", kind="core_dead"}', values: '1x10'}
      # One is cut off, and misses two.
      - {series: 'heronry_health_problems{job="good", instance="1", kind="core_dead"}', values: '2x10'}
      - {series: 'heronry_health_problems{job="good", instance="2", kind="core_dead"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="good", instance="3", kind="core_dead"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryCoreDead", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryFewReplicas
    interval: 1m
    input_series:
      - {series: 'heronry_health_problems{job="bad", instance="1", kind="few_replicas"}', values: '1x90'}
      # A new cluster copies its shards.
      - {series: 'heronry_health_problems{job="good", instance="1", kind="few_replicas"}', values: '2x40 0x50'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryFewReplicas", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryCriticalMachine
    interval: 1m
    input_series:
      - {series: 'heronry_health_critical_machines{job="bad", instance="1", risk="majority"}', values: '1x90'}
      # A core has restarted beside another, and its replicas move.
      - {series: 'heronry_health_critical_machines{job="good", instance="1", risk="majority"}', values: '1x40 0x50'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryCriticalMachine", alertstate="firing"})
        eval_time: 70m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronrySessionsUncopied
    interval: 1m
    input_series:
      - {series: 'heronry_shard_sessions_uncopied{job="bad", instance="1"}', values: '0 40x20'}
      - {series: 'heronry_shard_sessions_uncopied{job="bad", instance="2"}', values: '0x21'}
      # Nodes are upgraded one after the other, and each new leader copies its sessions.
      - {series: 'heronry_shard_sessions_uncopied{job="good", instance="1"}', values: '9000x6 0x1 9000x6 0x6'}
      - {series: 'heronry_shard_sessions_uncopied{job="good", instance="2"}', values: '0x5 9000x6 0x1 9000x6'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronrySessionsUncopied", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronrySplitStuck
    interval: 1m
    input_series:
      - {series: 'heronry_split_under_way{job="bad", instance="1"}', values: '1x50'}
      - {series: 'heronry_split_under_way{job="good", instance="1"}', values: '1x10 0x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronrySplitStuck", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryElections
    interval: 1m
    input_series:
      - {series: 'heronry_health_shards{job="bad", instance="1", state="safe"}', values: '10x60'}
      - {series: 'heronry_health_shards{job="bad", instance="1", state="reduced"}', values: '7x60'}
      - {series: 'heronry_raft_elections_total{job="bad", instance="1"}', values: '0+1x60'}
      - {series: 'heronry_raft_elections_total{job="bad", instance="2"}', values: '0+1x60'}
      # A node is lost, and each of its shards elects another leader.
      - {series: 'heronry_health_shards{job="good", instance="1", state="safe"}', values: '17x60'}
      - {series: 'heronry_raft_elections_total{job="good", instance="1"}', values: '0x20 17x40'}
      - {series: 'heronry_raft_elections_total{job="good", instance="2"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryElections", alertstate="firing"})
        eval_time: 45m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryNodeDown
    interval: 1m
    input_series:
      - {series: 'up{job="heronry", instance="bad"}', values: '1x10 0x20'}
      - {series: 'heronry_build_info{job="heronry", instance="bad", version="1"}', values: '1x10 _x20'}
      - {series: 'up{job="heronry", instance="good"}', values: '1x10 0x3 1x17'}
      - {series: 'heronry_build_info{job="heronry", instance="good", version="1"}', values: '1x30'}
      # No broker.
      - {series: 'up{job="lamps", instance="good"}', values: '0x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryNodeDown", alertstate="firing"})
        eval_time: 25m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryNodeNotReady
    interval: 1m
    input_series:
      - {series: 'heronry_health_ready{job="heronry", instance="bad"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="heronry", instance="bad", kind="drained"}', values: '0x10'}
      - {series: 'heronry_health_ready{job="heronry", instance="good"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="heronry", instance="good", kind="drained"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryNodeNotReady", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryRestarts
    interval: 1m
    input_series:
      - {series: 'process_start_time_seconds{job="heronry", instance="bad"}', values: '0x10 600x10 1200x10 1800x10'}
      - {series: 'heronry_build_info{job="heronry", instance="bad", version="1"}', values: '1x40'}
      # An upgrade.
      - {series: 'process_start_time_seconds{job="heronry", instance="good"}', values: '0x20 1200x20'}
      - {series: 'heronry_build_info{job="heronry", instance="good", version="1"}', values: '1x20 _x20'}
      - {series: 'heronry_build_info{job="heronry", instance="good", version="2"}', values: '_x20 1x20'}
      # No broker.
      - {series: 'process_start_time_seconds{job="lamps", instance="good"}', values: '0+60x40'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryRestarts", alertstate="firing"})
        eval_time: 35m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryLinkDown
    interval: 1m
    input_series:
      - {series: 'heronry_health_problems{job="heronry", instance="bad", kind="core_dead"}', values: '1x10'}
      - {series: 'heronry_health_problems{job="heronry", instance="2", kind="core_dead"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="heronry", instance="3", kind="core_dead"}', values: '0x10'}
      - {series: 'heronry_health_problems{job="relayed", instance="bad", kind="link_cut"}', values: '1x10'}
      # A dead core: there is HeronryCoreDead for that.
      - {series: 'heronry_health_problems{job="another", instance="good", kind="core_dead"}', values: '1x10'}
      - {series: 'heronry_health_problems{job="another", instance="2", kind="core_dead"}', values: '1x10'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryLinkDown", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{instance="bad"}', value: 2}]

  - name: HeronryClocksApart
    interval: 1m
    input_series:
      - {series: 'heronry_link_refusals_total{job="heronry", instance="bad", by="us", reason="clock_skew"}', values: '0+1x30'}
      # A machine has started and sets its clock; and refusals for another reason.
      - {series: 'heronry_link_refusals_total{job="heronry", instance="good", by="us", reason="clock_skew"}', values: '0x5 9 15 15x23'}
      - {series: 'heronry_link_refusals_total{job="heronry", instance="good", by="us", reason="busy"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryClocksApart", alertstate="firing"})
        eval_time: 17m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryErrorsLogged
    interval: 1m
    input_series:
      - {series: 'heronry_log_lines_total{job="heronry", instance="bad", level="error"}', values: '0x10 1x20'}
      - {series: 'heronry_log_lines_total{job="heronry", instance="good", level="error"}', values: '3x30'}
      - {series: 'heronry_log_lines_total{job="heronry", instance="good", level="warn"}', values: '0+1x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryErrorsLogged", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryLogLinesDropped
    interval: 1m
    input_series:
      - {series: 'heronry_log_lines_dropped_total{job="heronry", instance="bad"}', values: '0x10 200x20'}
      # Long ago.
      - {series: 'heronry_log_lines_dropped_total{job="heronry", instance="good"}', values: '200x30'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryLogLinesDropped", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryDiskFails
    interval: 1m
    input_series:
      - {series: 'heronry_health_problems{job="heronry", instance="bad", kind="disk_stalled"}', values: '1x10'}
      - {series: 'heronry_storage_failures_total{job="heronry", instance="bad"}', values: '0x10'}
      - {series: 'heronry_storage_failures_total{job="heronry", instance="bad, given up"}', values: '1x10'}
      # A stall that ends.
      - {series: 'heronry_health_problems{job="heronry", instance="good", kind="disk_stalled"}', values: '0x4 1 0x5'}
      - {series: 'heronry_storage_failures_total{job="heronry", instance="good"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryDiskFails", alertstate="firing"})
        eval_time: 5m
        exp_samples:
          - {labels: '{instance="bad"}', value: 1}
          - {labels: '{instance="bad, given up"}', value: 1}

  - name: HeronryBackupBehind
    interval: 1m
    input_series:
      - {series: 'heronry_backup_lag_seconds{job="bad", instance="1"}', values: '1+60x10'}
      - {series: 'heronry_backup_lag_seconds{job="bad", instance="2"}', values: '0x10'}
      - {series: 'heronry_backup_lag_seconds{job="good", instance="1"}', values: '60x10'}
      - {series: 'heronry_backup_lag_seconds{job="good", instance="2"}', values: '1+60x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryBackupBehind", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryBackupGap
    interval: 1m
    input_series:
      - {series: 'heronry_backup_gaps_total{job="bad", instance="1"}', values: '0x70 1x10'}
      - {series: 'heronry_backup_gaps_total{job="good", instance="1"}', values: '0 1x80'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryBackupGap", alertstate="firing"})
        eval_time: 75m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryDiskFull
    interval: 1m
    input_series:
      - {series: 'heronry_health_problems{job="heronry", instance="bad", kind="disk_full"}', values: '1x10'}
      - {series: 'heronry_health_problems{job="heronry", instance="good", kind="disk_full"}', values: '0x10'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryDiskFull", alertstate="firing"})
        eval_time: 5m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryDiskFilling
    interval: 1m
    input_series:
      # The size is 100 GiB. 50 MiB a minute are 70 GiB a day.
      - {series: 'heronry_disk_size_bytes{job="heronry", instance="bad"}', values: '107374182400x60'}
      - {series: 'heronry_disk_free_bytes{job="heronry", instance="bad"}', values: '45097156608-52428800x60'}
      - {series: 'heronry_disk_size_bytes{job="heronry", instance="bad, almost full"}', values: '107374182400x60'}
      - {series: 'heronry_disk_free_bytes{job="heronry", instance="bad, almost full"}', values: '8589934592x60'}
      # 1 MiB a minute is 1.4 GiB a day; and accounts are imported to a disk that has much room.
      - {series: 'heronry_disk_size_bytes{job="heronry", instance="good"}', values: '107374182400x60'}
      - {series: 'heronry_disk_free_bytes{job="heronry", instance="good"}', values: '42949672960-1048576x60'}
      - {series: 'heronry_disk_size_bytes{job="heronry", instance="good, and fills"}', values: '107374182400x60'}
      - {series: 'heronry_disk_free_bytes{job="heronry", instance="good, and fills"}', values: '96636764160-104857600x60'}
    alert_rule_test:
      - alertname: HeronryDiskFilling
        eval_time: 40m
        exp_alerts:
          - exp_labels: {severity: warning, job: heronry, instance: bad}
            exp_annotations:
              summary: A disk is filling
              description: 'bad has 40.05GiB left: less than a tenth, or what fills within a day as it goes now.'
              runbook_url: docs/runbook.md#heronrydiskfilling
          - exp_labels: {severity: warning, job: heronry, instance: 'bad, almost full'}
            exp_annotations:
              summary: A disk is filling
              description: 'bad, almost full has 8GiB left: less than a tenth, or what fills within a day as it goes now.'
              runbook_url: docs/runbook.md#heronrydiskfilling

  - name: HeronryFsyncSlow
    interval: 1m
    input_series:
      - {series: 'heronry_storage_fsync_seconds_bucket{job="heronry", instance="bad", le="0.1"}', values: '0+90x60'}
      - {series: 'heronry_storage_fsync_seconds_bucket{job="heronry", instance="bad", le="0.25"}', values: '0+100x60'}
      - {series: 'heronry_storage_fsync_seconds_bucket{job="heronry", instance="bad", le="+Inf"}', values: '0+100x60'}
      - {series: 'heronry_storage_fsync_seconds_bucket{job="heronry", instance="good", le="0.1"}', values: '0+995x60'}
      - {series: 'heronry_storage_fsync_seconds_bucket{job="heronry", instance="good", le="0.25"}', values: '0+1000x60'}
      - {series: 'heronry_storage_fsync_seconds_bucket{job="heronry", instance="good", le="+Inf"}', values: '0+1000x60'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryFsyncSlow", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryCertificateEnds
    interval: 1m
    input_series:
      - {series: 'heronry_tls_certificate_expires_in_seconds{job="heronry", instance="bad"}', values: '500000x30'}
      - {series: 'heronry_link_certificate_expires_in_seconds{job="heronry", instance="bad"}', values: '-7200x30'}
      - {series: 'heronry_tls_certificate_expires_in_seconds{job="heronry", instance="good"}', values: '700000x30'}
      - {series: 'heronry_link_certificate_expires_in_seconds{job="heronry", instance="good"}', values: '700000x30'}
    alert_rule_test:
      - alertname: HeronryCertificateEnds
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: warning, job: heronry, instance: bad, shown_to: devices}
            exp_annotations:
              summary: A certificate ends within a week
              description: The certificate that bad shows to devices ends in 5d 18h 53m 20s.
              runbook_url: docs/runbook.md#heronrycertificateends
          - exp_labels: {severity: critical, job: heronry, instance: bad, shown_to: other nodes}
            exp_annotations:
              summary: A certificate ends within a day, or has ended
              description: The certificate that bad shows to other nodes has ended.
              runbook_url: docs/runbook.md#heronrycertificateends

  - name: HeronryCertificateUnusable
    interval: 1m
    input_series:
      - {series: 'heronry_health_problems{job="heronry", instance="bad", kind="certificate"}', values: '1x10'}
      - {series: 'heronry_tls_certificate_expires_in_seconds{job="heronry", instance="bad"}', values: '2000000x10'}
      # It ends soon: HeronryCertificateEnds says so.
      - {series: 'heronry_health_problems{job="heronry", instance="good", kind="certificate"}', values: '1x10'}
      - {series: 'heronry_tls_certificate_expires_in_seconds{job="heronry", instance="good"}', values: '200000x10'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryCertificateUnusable", alertstate="firing"})
        eval_time: 8m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryDevicesGone
    interval: 1m
    input_series:
      - {series: 'heronry_edge_connections{job="bad", instance="1", phase="bound"}', values: '1000x90 200x30'}
      - {series: 'heronry_edge_connections{job="bad", instance="2", phase="bound"}', values: '1000x90 900x30'}
      # An edge is drained and its devices go to the other one.
      - {series: 'heronry_edge_connections{job="good", instance="1", phase="bound"}', values: '1000x90 0x30'}
      - {series: 'heronry_edge_connections{job="good", instance="2", phase="bound"}', values: '1000x90 1900x30'}
      # A household.
      - {series: 'heronry_edge_connections{job="good and small", instance="1", phase="bound"}', values: '30x90 10x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryDevicesGone", alertstate="firing"})
        eval_time: 100m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryLoginsFail
    interval: 1m
    input_series:
      - {series: 'heronry_edge_authentications_total{job="bad", instance="1", result="not-authorized"}', values: '0+100x60'}
      - {series: 'heronry_edge_authentications_total{job="bad", instance="1", result="done", mechanism="PLAIN"}', values: '0+20x60'}
      # Many fail and more succeed; and one device that tries again and again.
      - {series: 'heronry_edge_authentications_total{job="good", instance="1", result="not-authorized"}', values: '0+100x60'}
      - {series: 'heronry_edge_authentications_total{job="good", instance="1", result="done", mechanism="PLAIN"}', values: '0+200x60'}
      - {series: 'heronry_edge_authentications_total{job="good and small", instance="1", result="not-authorized"}', values: '0+10x60'}
      - {series: 'heronry_edge_authentications_total{job="good and small", instance="1", result="done", mechanism="PLAIN"}', values: '0x60'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryLoginsFail", alertstate="firing"})
        eval_time: 30m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryConnectionsNearBound
    interval: 1m
    input_series:
      - {series: 'heronry_edge_connections{job="heronry", instance="bad", phase="bound"}', values: '800x20'}
      - {series: 'heronry_edge_connections{job="heronry", instance="bad", phase="negotiating"}', values: '50x20'}
      - {series: 'heronry_edge_connections_max{job="heronry", instance="bad"}', values: '1000x20'}
      - {series: 'heronry_edge_connections{job="heronry", instance="good", phase="bound"}', values: '780x20'}
      - {series: 'heronry_edge_connections_max{job="heronry", instance="good"}', values: '1000x20'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryConnectionsNearBound", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryEdgeBehind
    interval: 1m
    input_series:
      - {series: 'heronry_edge_scheduling_delay_seconds{job="heronry", instance="bad"}', values: '3x20'}
      # A fleet comes back.
      - {series: 'heronry_edge_scheduling_delay_seconds{job="heronry", instance="good"}', values: '0x4 8x4 0x12'}
    promql_expr_test:
      - expr: count by (instance) (ALERTS{alertname="HeronryEdgeBehind", alertstate="firing"})
        eval_time: 15m
        exp_samples: [{labels: '{instance="bad"}', value: 1}]

  - name: HeronryFederationFails
    interval: 1m
    input_series:
      - {series: 'heronry_federation_bounces_total{job="bad", condition="remote-server-timeout"}', values: '0+10x40'}
      # A partner that was away for five minutes.
      - {series: 'heronry_federation_bounces_total{job="good", condition="remote-server-timeout"}', values: '0x20 0+100x5 500x15'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryFederationFails", alertstate="firing"})
        eval_time: 28m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryQueuesOverflow
    interval: 1m
    input_series:
      - {series: 'heronry_shard_stanzas_refused_total{job="bad", instance="1", reason="store-full"}', values: '0+90x60'}
      # A device that is away for long; and a limit that is no queue.
      - {series: 'heronry_shard_stanzas_refused_total{job="good", instance="1", reason="store-full"}', values: '0+1x60'}
      - {series: 'heronry_shard_stanzas_refused_total{job="good", instance="1", reason="not-acceptable"}', values: '0+90x60'}
    promql_expr_test:
      - expr: count by (job, reason) (ALERTS{alertname="HeronryQueuesOverflow", alertstate="firing"})
        eval_time: 40m
        exp_samples: [{labels: '{job="bad", reason="store-full"}', value: 1}]

  - name: HeronryMessagesLost
    interval: 1m
    input_series:
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-queue-full"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-too-large"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-session-expired"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-shared-member"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-shared-groups"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-topic-replaced"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="store-full"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="federation"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="component"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="callback"}', values: '0x20 1x20'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="items-evicted"}', values: '0x20 1x20'}
      # A loss of half an hour ago; and one that a client has asked for.
      - {series: 'heronry_messages_lost_total{job="good", instance="1", cause="store-full"}', values: '0 5x40'}
      - {series: 'heronry_messages_lost_total{job="good", instance="1", cause="mqtt-session-ended"}', values: '0+1x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryMessagesLost", alertstate="firing"})
        eval_time: 28m
        exp_samples: [{labels: '{job="bad"}', value: 11}]

  - name: HeronryMessagesDiscarded
    interval: 1m
    input_series:
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-message-expired"}', values: '0+100x40'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="mqtt-session-ended"}', values: '0+100x40'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="session-ended"}', values: '0+100x40'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="superseded"}', values: '0+100x40'}
      - {series: 'heronry_messages_lost_total{job="bad", instance="1", cause="dropped"}', values: '0+100x40'}
      # Clients with clean sessions that come and go.
      - {series: 'heronry_messages_lost_total{job="good", instance="1", cause="mqtt-session-ended"}', values: '0+10x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryMessagesDiscarded", alertstate="firing"})
        eval_time: 28m
        exp_samples: [{labels: '{job="bad"}', value: 5}]

  - name: HeronryPubsubNearlyFull
    interval: 1m
    input_series:
      - {series: 'heronry_pubsub_nodes_needed_ratio{job="bad", instance="1"}', values: '0.85x70'}
      # The review after an upgrade.
      - {series: 'heronry_pubsub_nodes_needed_ratio{job="good", instance="1"}', values: '1x30 0.1x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryPubsubNearlyFull", alertstate="firing"})
        eval_time: 65m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryPubsubBehind
    interval: 1m
    input_series:
      - {series: 'heronry_fanout_behind_seconds{job="bad", instance="1"}', values: '0+30x30'}
      - {series: 'heronry_fanout_behind_seconds{job="good", instance="1"}', values: '20x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryPubsubBehind", alertstate="firing"})
        eval_time: 20m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronrySinkBehind
    interval: 1m
    input_series:
      # Another node reports it from the twelfth minute on.
      - {series: 'heronry_consumer_lag_seconds{job="bad", instance="1", consumer="db", kind="sink"}', values: '0+60x11 stale'}
      - {series: 'heronry_consumer_lag_seconds{job="bad", instance="2", consumer="db", kind="sink"}', values: '_x12 720+60x20'}
      # Its database was restarted.
      - {series: 'heronry_consumer_lag_seconds{job="good", instance="1", consumer="db", kind="sink"}', values: '0+60x8 1x20'}
      - {series: 'heronry_consumer_lag_seconds{job="good", instance="1", consumer="bills", kind="queue"}', values: '0+60x30'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronrySinkBehind", alertstate="firing"})
        eval_time: 18m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryConsumerBehind
    interval: 1m
    input_series:
      - {series: 'heronry_consumer_lag_seconds{job="bad", instance="1", consumer="bills", kind="queue"}', values: '0+60x80'}
      - {series: 'heronry_consumer_lag_seconds{job="good", instance="1", consumer="bills", kind="queue"}', values: '1800x80'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryConsumerBehind", alertstate="firing"})
        eval_time: 75m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryRecordsMissed
    interval: 1m
    input_series:
      - {series: 'heronry_consumer_missed_records{job="bad", instance="1", consumer="db"}', values: '0x20 1x20'}
      # A loss of half an hour ago, which another node goes on to report.
      - {series: 'heronry_consumer_missed_records{job="good", instance="1", consumer="db"}', values: '0 5x20 stale'}
      - {series: 'heronry_consumer_missed_records{job="good", instance="2", consumer="db"}', values: '_x22 5x20'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryRecordsMissed", alertstate="firing"})
        eval_time: 28m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryDeadLetters
    interval: 1m
    input_series:
      - {series: 'heronry_consumer_dead_letters{job="bad", instance="1", consumer="db"}', values: '7x20 stale'}
      - {series: 'heronry_consumer_dead_letters{job="bad", instance="2", consumer="db"}', values: '_x21 8x20'}
      - {series: 'heronry_consumer_dead_letters{job="good", instance="1", consumer="db"}', values: '0 5x40'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryDeadLetters", alertstate="firing"})
        eval_time: 28m
        exp_samples: [{labels: '{job="bad"}', value: 1}]

  - name: HeronryStreamRefuses
    interval: 1m
    input_series:
      - {series: 'heronry_stream_refusing{job="bad", instance="1", stream="readings"}', values: '1 0 1 0 1 0 1 0 1 0 1'}
      - {series: 'heronry_stream_refusing{job="good", instance="1", stream="readings"}', values: '0x4 1 0x10'}
    promql_expr_test:
      - expr: count by (job) (ALERTS{alertname="HeronryStreamRefuses", alertstate="firing"})
        eval_time: 9m
        exp_samples: [{labels: '{job="bad"}', value: 1}]
