domain: example.org
federation: {enabled: true}
config:
  federation: {allow: [maker.example], require_certificate: ["*"]}
