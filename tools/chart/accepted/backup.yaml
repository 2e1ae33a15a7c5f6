domain: example.org
backup: {to: "s3://backups/heronry", keep: 30d, existingSecret: my-s3, keySecret: my-key}
config: {backup: {s3_endpoint: "https://s3.example.org"}}
