sinks:
  pods:
    count: 2
networkPolicy:
  enabled: true
