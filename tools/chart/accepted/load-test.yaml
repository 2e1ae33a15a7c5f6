gateways: {ports: {mqtt: 1883}}
loadTest:
  parts: 4
  servers: {things: mqtt, people: c2s}
  args: [--scale=0.5]
  nodeSelector: {pool: load}
  file: |
    [servers.things]
    [servers.people]
    protocol = "xmpp"
    user = "u{n}"
    password = "secret"
    [groups.meters]
    server = "things"
    count = 100
    publish = { topic = "meters/{n}", json = '{"watts": {random:1:9}}' }
