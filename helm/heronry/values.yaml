# Everything that can be set, with its default. docs/operate/kubernetes.md is the manual.

# The part of addresses behind the @. Empty: localhost, for trying out.
domain: ""
# Domains served besides it.
furtherDomains: []

# One pod with one volume in place of cores and edges. What one machine can promise is promised; clients notice each restart.
single: false

# The broker's own keys, in sections as in docs/reference/configuration.md, for example {auth: {registration: true}}. Those that the chart sets itself
# (domains, roles, certificates, addresses) are not among them.
config: {}

# Settings of the whole cluster (`heronry cluster settings`), which each core sets when it starts. Write "off" with quotes.
clusterSettings:
  # Other cores get the replicas of one that is dead for so long; a core that comes back with an empty volume gets them at once.
  replace_after: 30m
  # An edge whose pod vanished without its hook counts as gone after this time.
  forget_edges_after: 5m
  # New cores get their share of the replicas.
  rebalance: always

# Domains and policies, as `heronry apply` takes them (docs/operate/apply.md). A job applies them after each installation, upgrade and rollback.
apply:
  # The text of the file, for example by --set-file apply.file=cluster.toml. Empty: there is no job.
  file: ""
  # Whether what the file does not name is removed, and the domains that this may delete although they are in use.
  prune: false
  allowRemoval: []
  # How long the job waits for the cluster. Helm waits for the job as long as its --timeout says.
  waitSeconds: 240

# A load test as a job, which `helm test` starts (docs/operate/load-tests.md).
loadTest:
  # The name of a scenario that the load tool knows, or the text of one, for example by --set-file. With neither there is no job.
  scenario: ""
  file: ""
  # For each server of the scenario, a port of the Service NAME: mqtt, mqttTls, c2s or c2sTls. Empty: mqtt for all.
  servers: {}
  # Pods that share the devices. Each uses one processor, and has some 28,000 ports.
  parts: 1
  # Further options of `heronry-loadtest run`. $(KEY) is that key of the secret.
  args: []
  existingSecret: ""
  resources:
    requests: {cpu: "1", memory: 256Mi}
    limits: {memory: 2Gi}
  nodeSelector: {}
  tolerations: []

# A secret whose files are at /etc/heronry/files, for keys that name files, such as config.tls.client_ca.
files:
  existingSecret: ""

image:
  repository: heronry
  # Empty: the version that the chart is for.
  tag: ""
  pullPolicy: IfNotPresent
  pullSecrets: []

# Cores hold the data. They are members of the cluster for good: drain one before there are fewer.
cores:
  count: 3
  # How cores share hosts. even: as evenly as the hosts allow that take them. strict: never; a core waits for a host of its own.
  # preferred: in any way if they must, for trials and for hosts that are full.
  spread: even
  # Changing these takes more than an upgrade, which is refused with the commands.
  volume:
    size: 20Gi
    # Empty: the storage class that is the default in the cluster.
    storageClass: ""
  # How long a core that is to stop waits at most until its shards keep their quorums without it.
  waitForOthersSeconds: 60
  # Empty: as long as it waits for others, and half a minute to end.
  terminationGracePeriodSeconds: null
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 2Gi}
  annotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  # An existing service account, such as one with a web identity for S3.
  serviceAccountName: ""
  # An existing Secret whose keys become variables, such as AWS_ACCESS_KEY_ID.
  envSecret: ""

# Edges hold the connections of devices, and no data.
edges:
  # Ignored with autoscaling.
  count: 2
  # Most connections of one edge, and how many it sends to other edges in a second before it stops. Both together are how long that takes.
  connectionsMax: 50000
  handoversPerSecond: 200
  # Empty: as long as that takes, and half a minute to end.
  terminationGracePeriodSeconds: null
  autoscaling:
    enabled: false
    min: 2
    max: 10
    # Percent of the CPU that is requested.
    cpu: 70
    # Connections per edge; wants a metrics adapter that offers heronry_edge_connections of pods. 0: by CPU only.
    connections: 0
    # How long there must have been too many edges before one is taken away, and how long after it the next.
    scaleDownAfterSeconds: 1800
    scaleDownEverySeconds: 600
  resources:
    requests: {cpu: 250m, memory: 512Mi}
    limits: {memory: 2Gi}
  annotations: {}
  nodeSelector: {}
  tolerations: []
  affinity: {}
  priorityClassName: ""
  # An existing service account, such as one with a web identity for S3.
  serviceAccountName: ""
  # An existing Secret whose keys become variables, such as AWS_ACCESS_KEY_ID.
  envSecret: ""

# Where devices connect.
service:
  type: LoadBalancer
  # Local: edges see the devices' own addresses, which bans and limits per address need.
  externalTrafficPolicy: Local
  annotations: {}
  loadBalancerClass: ""
  # Ports for STARTTLS and for TLS from the first byte.
  c2s: 5222
  c2sTls: 5223

# Streams with other servers, through the Service above. Partners and trust are in config.federation (docs/operate/federation.md).
federation:
  enabled: false
  # Ports for STARTTLS and for TLS from the first byte.
  s2s: 5269
  s2sTls: 5270
  # Whether the certificate names the services of each domain (pubsub, conference, things, upload). The issuer must be able to verify them.
  certifyServices: true

# WebSocket, BOSH and host-meta (docs/connect/web.md), at the Service NAME-web. `tls` and `service` apply to uploads, too.
web:
  enabled: false
  port: 443
  # false: plain HTTP, for an Ingress that ends TLS. Name its pods' network in config.edge.http_proxies.
  tls: true
  service:
    type: LoadBalancer
    # ClientIP or None. Empty: None, unless the Service exists and works with ClientIP. BOSH needs all requests of a client at one edge.
    sessionAffinity: ""
    annotations: {}

# Continuous backup (docs/operate/backup.md). Endpoint, region and intervals are in config.backup.
backup:
  # s3://BUCKET/PATH. Empty: none. A new release with the path of another waits to be restored from it, or to become its standby.
  to: ""
  # How far back a restore can go, such as 30d. Empty: 7d.
  keep: ""
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY, for the cores. With `single`, uploads use these too.
  existingSecret: ""
  # A secret whose key `key` encrypts the backup. Keep a copy elsewhere: nothing can be restored without it.
  keySecret: ""

# File uploads (docs/messaging/uploads.md).
upload:
  # Where clients reach `port` of the Service NAME-web, such as https://files.example.org:5443. Empty: no uploads.
  url: ""
  port: 5443
  # s3://BUCKET/PREFIX; endpoint and region are in config.upload. With `single` it may be empty: files are on the volume.
  store: ""
  # A secret with AWS_ACCESS_KEY_ID and AWS_SECRET_ACCESS_KEY.
  existingSecret: ""

# Protocols other than XMPP (docs/connect/gateways.md). Their other settings are in config.gateway.
gateways:
  # Ports at the Service NAME for MQTT, and at NAME-gateways for the others. 0: off. Those without Tls take passwords in clear.
  ports:
    mqtt: 0
    mqttTls: 0
    mqttWebsocket: 0
    mqttWebsocketTls: 0
    http: 0
    httpTls: 0
    coap: 0
    coapTls: 0
    omi: 0
    omiTls: 0
    onem2m: 0
    onem2mTls: 0
    amqp: 0
    amqpTls: 0
  # gateway.mqtt.will_grace: an MQTT client that loses its edge causes no will if it is back within this time. Empty: the broker's default.
  willGrace: 60s
  service:
    type: LoadBalancer
    # As web.service.sessionAffinity. CoAP needs all datagrams of a client at one pod.
    sessionAffinity: ""
    annotations: {}
  # A secret whose key `secret` is gateway.secret. Empty: the chart makes NAME-gateway. Keep a copy with your backups.
  existingSecret: ""
  pods:
    # Pods of their own for all but MQTT. 0: the edges run them.
    count: 0
    resources:
      requests: {cpu: 100m, memory: 256Mi}
      limits: {memory: 2Gi}
    nodeSelector: {}
    tolerations: []
    affinity: {}

# Where the sinks of streams run (docs/data/sinks.md). They read their passwords from files.existingSecret.
sinks:
  pods:
    # Pods of their own; with two, one takes over from the other within seconds. 0: the cores run them.
    count: 0
    # A secret whose keys are variables of these pods, such as AWS_ACCESS_KEY_ID.
    existingSecret: ""
    resources:
      requests: {cpu: 100m, memory: 256Mi}
      limits: {memory: 2Gi}
    nodeSelector: {}
    tolerations: []
    affinity: {}

# The certificate that devices see: of a secret with tls.crt and tls.key, or of an issuer of cert-manager. With neither the chart signs one
# itself. A renewed one is used without a restart.
tls:
  existingSecret: ""
  issuer:
    name: ""
    kind: ClusterIssuer
  # Names besides those that the chart knows, such as mqtt.example.org or the domains of components.
  furtherNames: []

# The certificates by which cluster nodes know each other, for the name in config.peer.cluster: of a secret with tls.crt, tls.key and ca.crt, or
# of an authority that cert-manager keeps for this release. With neither the chart makes them.
peer:
  existingSecret: ""
  certManager: false

# Components (XEP-0114), at port 5347 of the Service NAME-components. Their other settings are in config.component.
components:
  # A secret whose key `secrets` holds DOMAIN=SECRET,DOMAIN=SECRET. Empty: no component connects.
  existingSecret: ""
  # Who may connect. As in `from` of a NetworkPolicy.
  from:
    - podSelector: {}

# The token of the Admin service: of a secret with the key token. Empty: the chart makes one.
admin:
  existingSecret: ""

# Whether an upgrade begins only when `heronry cluster status --check` finds nothing wrong. Helm's --no-hooks leaves the check out once.
upgradeCheck: true

networkPolicy:
  enabled: true
  # Who may reach health, metrics and the Admin service, besides pods of this release. As in `from` of a NetworkPolicy.
  adminFrom:
    - namespaceSelector: {}

monitoring:
  # Has Prometheus read the metrics, where its operator is installed. Many an operator looks at ServiceMonitors with a certain label only.
  serviceMonitor:
    enabled: true
    interval: 30s
    labels: {}
  # The same for its alerts.
  alerts:
    enabled: true
    labels: {}
    # Where people who are alerted find out what to do. Empty: docs/runbook.md.
    runbookUrl: ""
  # ConfigMaps with this label, in which Grafana's sidecar finds dashboards.
  dashboards:
    enabled: true
    label: grafana_dashboard
    labelValue: "1"

# Set where pods have IPv6 addresses only.
ipv6: false
