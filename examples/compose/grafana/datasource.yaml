# Grafana's connection to the database of database.sql, within Compose's own network.
apiVersion: 1
datasources:
  - name: Readings
    uid: readings
    type: grafana-postgresql-datasource
    url: postgres:5432
    user: reader
    jsonData:
      database: iot
      sslmode: disable
      postgresVersion: 1500
    secureJsonData:
      password: $READER_PASSWORD
