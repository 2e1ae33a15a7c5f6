# upload.store is empty, and edges have no volume for files: name a bucket, or take single=true
upload: {url: "https://files.example.org"}
