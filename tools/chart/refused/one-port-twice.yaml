# http-tls and omi-tls both have the port 443/TCP of the Service heronry-gateways: give one of them another
gateways: {ports: {httpTls: 443, omiTls: 443}}
