# Runs five trustees, three etcd members, PostgreSQL and the gateway on one machine. This setup is
# not for production: docker/README.md lists its limits. `make compose-test` tests this file.
name: quorate

x-confined: &confined
  read_only: true
  tmpfs: ["/tmp"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]

x-quorate: &quorate
  <<: *confined
  image: quorate:dev
  # The service `setup` builds this image.
  pull_policy: never

x-check: &check
  interval: 5s
  timeout: 10s
  start_period: 2m

x-node: &node
  <<: *quorate
  restart: unless-stopped
  stop_grace_period: 35s
  depends_on:
    migrate: {condition: service_completed_successfully}
    # A majority of etcd is enough, so one broken member must not keep the nodes from starting.
    etcd1: {condition: service_healthy, required: false}
    etcd2: {condition: service_healthy, required: false}
    etcd3: {condition: service_healthy, required: false}
  healthcheck:
    <<: *check
    test: [CMD, curl, -sS, --fail-with-body, --noproxy, "*", "http://127.0.0.1:8080/ready"]

# This image has no shell and no entry point.
x-etcd: &etcd
  <<: *confined
  image: gcr.io/etcd-development/etcd:v3.6.11
  restart: unless-stopped
  command:
    - etcd
    - --data-dir=/var/lib/etcd/data
    - --listen-client-urls=http://0.0.0.0:2379
    - --listen-peer-urls=http://0.0.0.0:2380
    - --initial-cluster=etcd1=http://etcd1:2380,etcd2=http://etcd2:2380,etcd3=http://etcd3:2380
    - --auto-compaction-mode=periodic
    - --auto-compaction-retention=5m
    - --grpc-keepalive-interval=20s
    - --log-level=warn
  healthcheck:
    <<: *check
    test: [CMD, etcdctl, "--endpoints=127.0.0.1:2379", --command-timeout=2s, endpoint, health]

services:
  setup:
    image: quorate:dev
    build:
      context: ..
      dockerfile: docker/Dockerfile
    entrypoint: ["/usr/local/lib/quorate/stack.sh"]
    command: ["/cluster"]
    volumes:
      - cluster:/cluster

  etcd1:
    <<: *etcd
    environment:
      ETCD_NAME: etcd1
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd1:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd1:2380
    volumes: ["etcd1:/var/lib/etcd"]

  etcd2:
    <<: *etcd
    environment:
      ETCD_NAME: etcd2
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd2:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd2:2380
    volumes: ["etcd2:/var/lib/etcd"]

  etcd3:
    <<: *etcd
    environment:
      ETCD_NAME: etcd3
      ETCD_ADVERTISE_CLIENT_URLS: http://etcd3:2379
      ETCD_INITIAL_ADVERTISE_PEER_URLS: http://etcd3:2380
    volumes: ["etcd3:/var/lib/etcd"]

  postgres:
    image: &postgres postgres:17-bookworm
    restart: unless-stopped
    depends_on:
      setup: {condition: service_completed_successfully}
    environment:
      # The image reads this file as root, before it changes to its own user.
      POSTGRES_PASSWORD_FILE: /cluster/postgres.password
    volumes: ["cluster:/cluster:ro", "postgres:/var/lib/postgresql/data"]
    healthcheck:
      <<: *check
      # This uses TCP, because the image first runs a temporary server on the Unix socket.
      test: [CMD, pg_isready, -d, "postgresql://postgres@127.0.0.1:5432"]

  roles:
    image: *postgres
    depends_on:
      postgres: {condition: service_healthy}
    entrypoint: [sh, -c]
    command:
      - PGPASSWORD=$$(cat /cluster/postgres.password) psql -X -f /roles.sql postgresql://postgres@postgres:5432
    volumes: ["cluster:/cluster:ro", "./roles.sql:/roles.sql:ro"]
    # Without this, the image would leave an unused volume behind.
    tmpfs: ["/var/lib/postgresql/data"]

  migrate:
    <<: *quorate
    depends_on:
      roles: {condition: service_completed_successfully}
    command: [audit, migrate, --postgres-url-file, /cluster/quorate_owner.url, --node-role, quorate_node]
    volumes: ["cluster:/cluster:ro"]

  node1:
    <<: *node
    command: ["run", "--config", "/cluster/node1.toml"]
    environment: {QUORATE_CONFIG: /cluster/contexts.toml, QUORATE_CONTEXT: node1}
    ports: ["127.0.0.1:9001:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data1:/var/lib/quorate"]

  node2:
    <<: *node
    command: ["run", "--config", "/cluster/node2.toml"]
    environment: {QUORATE_CONFIG: /cluster/contexts.toml, QUORATE_CONTEXT: node2}
    ports: ["127.0.0.1:9002:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data2:/var/lib/quorate"]

  node3:
    <<: *node
    command: ["run", "--config", "/cluster/node3.toml"]
    environment: {QUORATE_CONFIG: /cluster/contexts.toml, QUORATE_CONTEXT: node3}
    ports: ["127.0.0.1:9003:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data3:/var/lib/quorate"]

  node4:
    <<: *node
    command: ["run", "--config", "/cluster/node4.toml"]
    environment: {QUORATE_CONFIG: /cluster/contexts.toml, QUORATE_CONTEXT: node4}
    ports: ["127.0.0.1:9004:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data4:/var/lib/quorate"]

  node5:
    <<: *node
    command: ["run", "--config", "/cluster/node5.toml"]
    environment: {QUORATE_CONFIG: /cluster/contexts.toml, QUORATE_CONTEXT: node5}
    ports: ["127.0.0.1:9005:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data5:/var/lib/quorate"]

  gateway:
    <<: *quorate
    restart: unless-stopped
    # The gateway also starts while a node is not ready.
    depends_on: [node1, node2, node3, node4, node5]
    command: [gateway, --config, /cluster/gateway.toml]
    environment:
      QUORATE_CONFIG: /cluster/contexts.toml
      QUORATE_CONTEXT: node1
    ports: ["127.0.0.1:8443:8443"]
    volumes: ["cluster:/cluster:ro"]
    healthcheck:
      <<: *check
      test: >-
        sed 's/^/Authorization: Bearer /' /cluster/node1.token |
        curl -fsS --noproxy '*' -H @- --cacert /cluster/gateway.crt -o /dev/null https://127.0.0.1:8443/v1/rules

volumes:
  cluster:
  shared:
  data1:
  data2:
  data3:
  data4:
  data5:
  etcd1:
  etcd2:
  etcd3:
  postgres:
