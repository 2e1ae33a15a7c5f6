# One node of Heronry writes the readings of devices into PostgreSQL, and Grafana draws them.
# The passwords come from the file .env: docs/operate/examples.md has the commands. PostgreSQL and Grafana take theirs
# at the first start only.
name: heronry

services:
  heronry:
    # Build or load it first: docs/start/installation.md.
    image: &image heronry:1.0.0
    pull_policy: never
    restart: unless-stopped
    environment:
      HERONRY_GATEWAY__MQTT__LISTEN: 0.0.0.0:1883
      HERONRY_GATEWAY__MQTT__LISTEN_TLS: 0.0.0.0:8883
      SINK_PASSWORD: ${SINK_PASSWORD:?set it in .env}
    ports:
      # MQTT without TLS is for this machine only. The others show a self-signed certificate until tls.certificate is set.
      - 127.0.0.1:1883:1883
      - 8883:8883
      - 5222:5222
      - 5223:5223
    volumes:
      - heronry:/var/lib/heronry
    # Each device is an open file.
    ulimits:
      nofile: 65536
    stop_grace_period: 20s

  # `docker compose run --rm apply` makes the broker what apply.toml says; the profile keeps `up` from doing that too.
  # It shares the broker's loopback address, and reads its admin token.
  apply:
    profiles: [apply]
    image: *image
    pull_policy: never
    command: [apply, /etc/heronry/apply.toml, --wait, 2m]
    network_mode: service:heronry
    volumes:
      - heronry:/var/lib/heronry:ro
      - ./apply.toml:/etc/heronry/apply.toml:ro
    depends_on:
      heronry:
        condition: service_healthy

  # No service waits for the database: the stream keeps the readings until the sink reaches it.
  postgres:
    image: postgres:15
    restart: unless-stopped
    environment:
      POSTGRES_PASSWORD: ${POSTGRES_PASSWORD:?set it in .env}
      SINK_PASSWORD: ${SINK_PASSWORD:?set it in .env}
      READER_PASSWORD: ${READER_PASSWORD:?set it in .env}
    volumes:
      - postgres:/var/lib/postgresql/data
      - ./database.sql:/docker-entrypoint-initdb.d/database.sql:ro

  grafana:
    image: grafana/grafana:12.3.1
    restart: unless-stopped
    environment:
      GF_SECURITY_ADMIN_PASSWORD: ${GRAFANA_PASSWORD:?set it in .env}
      READER_PASSWORD: ${READER_PASSWORD:?set it in .env}
    ports:
      - 127.0.0.1:3000:3000
    volumes:
      - grafana:/var/lib/grafana
      - ./grafana/datasource.yaml:/etc/grafana/provisioning/datasources/heronry.yaml:ro
      - ./grafana/dashboards.yaml:/etc/grafana/provisioning/dashboards/heronry.yaml:ro
      - ./grafana/readings.json:/etc/grafana/dashboards/readings.json:ro

volumes:
  heronry:
  postgres:
  grafana:
