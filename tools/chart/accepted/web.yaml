domain: example.org
web: {enabled: true}
upload: {url: "https://files.example.org:5443", store: "s3://bucket/files", existingSecret: my-s3}
