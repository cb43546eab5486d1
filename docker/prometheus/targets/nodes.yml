# These are the nodes of docker/compose.yaml. To scrape `quorate dev` on this machine, list
# host.docker.internal:9101 to host.docker.internal:9105 instead.
- targets:
    - node1:8080
    - node2:8080
    - node3:8080
    - node4:8080
    - node5:8080
