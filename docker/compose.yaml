# Runs five trustees on one machine, to try Quorate with separate processes. They share the
# embedded store of the replicated log, which only nodes on one machine can do. This setup is
# not for production: docker/README.md lists its limits.
name: quorate

x-node: &node
  image: quorate:dev
  restart: unless-stopped
  stop_grace_period: 35s
  read_only: true
  tmpfs: ["/tmp"]
  cap_drop: [ALL]
  security_opt: ["no-new-privileges:true"]
  depends_on:
    setup:
      condition: service_completed_successfully

services:
  setup:
    image: quorate:dev
    build:
      context: ..
      dockerfile: docker/Dockerfile
    entrypoint: ["/usr/local/lib/quorate/setup.sh"]
    command: ["/cluster"]
    volumes:
      - cluster:/cluster

  node1:
    <<: *node
    command: ["run", "--config", "/cluster/node1.toml"]
    ports: ["127.0.0.1:9001:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data1:/var/lib/quorate"]

  node2:
    <<: *node
    command: ["run", "--config", "/cluster/node2.toml"]
    ports: ["127.0.0.1:9002:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data2:/var/lib/quorate"]

  node3:
    <<: *node
    command: ["run", "--config", "/cluster/node3.toml"]
    ports: ["127.0.0.1:9003:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data3:/var/lib/quorate"]

  node4:
    <<: *node
    command: ["run", "--config", "/cluster/node4.toml"]
    ports: ["127.0.0.1:9004:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data4:/var/lib/quorate"]

  node5:
    <<: *node
    command: ["run", "--config", "/cluster/node5.toml"]
    ports: ["127.0.0.1:9005:9000"]
    volumes: ["cluster:/cluster:ro", "shared:/shared", "data5:/var/lib/quorate"]

volumes:
  cluster:
  shared:
  data1:
  data2:
  data3:
  data4:
  data5:
