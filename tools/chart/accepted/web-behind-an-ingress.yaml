single: true
web: {enabled: true, tls: false, port: 80, service: {type: ClusterIP}}
upload: {url: "https://files.example.org"}
