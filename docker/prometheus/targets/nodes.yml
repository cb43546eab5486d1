# These are the nodes of docker/compose.yaml. To scrape nodes on this machine, list them as
# host.docker.internal:PORT instead. On Linux their health_addr must not be 127.0.0.1.
- targets:
    - node1:8080
    - node2:8080
    - node3:8080
    - node4:8080
    - node5:8080
