# Adds Jaeger, Prometheus, Alertmanager and Grafana to the services of compose.yaml:
#
#   docker compose -f docker/compose.yaml -f docker/compose.observability.yaml up --build --wait
#
# None of these services asks for a login, so their ports are published on 127.0.0.1 only.
x-node: &node
  environment:
    QUORATE_TELEMETRY_ALERT_WEBHOOK: http://alertmanager:9093
    QUORATE_TELEMETRY_OTLP_ENDPOINT: http://jaeger:4317

services:
  node1: *node
  node2: *node
  node3: *node
  node4: *node
  node5: *node

  gateway:
    environment:
      QUORATE_JAEGER_URL: http://localhost:16686

  jaeger:
    image: jaegertracing/all-in-one:1.76.0
    restart: unless-stopped
    ports: ["127.0.0.1:16686:16686", "127.0.0.1:4317:4317"]

  prometheus:
    image: prom/prometheus:v3.5.0
    restart: unless-stopped
    command:
      - --config.file=/etc/prometheus/prometheus.yml
      - --storage.tsdb.retention.time=15d
    extra_hosts: ["host.docker.internal:host-gateway"]
    ports: ["127.0.0.1:9090:9090"]
    volumes:
      - ./prometheus:/etc/prometheus:ro
      - prometheus:/prometheus

  alertmanager:
    image: prom/alertmanager:v0.28.1
    restart: unless-stopped
    command:
      - --config.file=/etc/alertmanager/alertmanager.yml
      - --storage.path=/alertmanager
    ports: ["127.0.0.1:9093:9093"]
    volumes:
      - ./alertmanager:/etc/alertmanager:ro
      - alertmanager:/alertmanager

  grafana:
    image: grafana/grafana:12.0.2
    restart: unless-stopped
    environment:
      GF_AUTH_ANONYMOUS_ENABLED: "true"
      GF_AUTH_ANONYMOUS_ORG_ROLE: Viewer
      GF_ANALYTICS_REPORTING_ENABLED: "false"
      GF_ANALYTICS_CHECK_FOR_UPDATES: "false"
      GF_DASHBOARDS_DEFAULT_HOME_DASHBOARD_PATH: /var/lib/quorate/dashboards/account.json
    depends_on: [prometheus]
    ports: ["127.0.0.1:3000:3000"]
    volumes:
      - ./grafana/provisioning:/etc/grafana/provisioning:ro
      - ./grafana/dashboards:/var/lib/quorate/dashboards:ro
      - grafana:/var/lib/grafana

volumes:
  prometheus:
  alertmanager:
  grafana:
