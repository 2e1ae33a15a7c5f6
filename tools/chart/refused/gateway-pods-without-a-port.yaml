# gateways.pods.count is set, and those pods would serve nothing
gateways: {pods: {count: 2}}
