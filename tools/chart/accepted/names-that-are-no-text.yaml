# Without quotes YAML takes these for numbers and truth values.
service: {type: ClusterIP, loadBalancerClass: example.org/balancer}
cores: {priorityClassName: "1000", volume: {storageClass: "no", size: "1000000000"}, spread: strict}
tls: {existingSecret: "2026"}
peer: {existingSecret: "on"}
admin: {existingSecret: "1"}
files: {existingSecret: "2026"}
