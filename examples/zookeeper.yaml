# meros compose up examples/zookeeper.yaml
#
# Three servers of ZooKeeper on three agents, each with a name and volumes of its own. They need a cluster network
# (docs/reference/networks.md). Clients join the network zookeeper_default and use zk-0:2181,zk-1:2181,zk-2:2181.
name: zookeeper

# An unhealthy member keeps running: it may only be waiting for the others.
x-meros-defaults: compose

services:
  zk:
    image: ${ZOOKEEPER_IMAGE:-zookeeper:3.9}
    x-meros-ordered:
      # No server is healthy without a second one, so they can't wait for each other.
      parallel: true
    deploy:
      replicas: 3
      placement:
        max_replicas_per_node: 1
      resources:
        limits:
          memory: 512m
    environment:
      # Ids begin at 1, so the numbers 0 to 2 have the ids 10 to 12.
      ZOO_MY_ID: "1{{.Task.Slot}}"
      ZOO_SERVERS: server.10=zk-0:2888:3888;2181 server.11=zk-1:2888:3888;2181 server.12=zk-2:2888:3888;2181
      ZOO_CFG_EXTRA: quorumListenOnAllIPs=true
      # A server that starts again has a new address, and Java would use the old one for 30 seconds.
      JVMFLAGS: -Xmx${ZOOKEEPER_HEAP:-256m} -Dsun.net.inetaddr.ttl=1 -Dsun.net.inetaddr.negative.ttl=1
    # The image writes the file myid once and doesn't sync it, so a power failure can leave it empty for good.
    entrypoint: [sh, -c, rm -f /data/myid && exec /docker-entrypoint.sh zkServer.sh start-foreground]
    volumes:
      - data:/data
      - log:/datalog
    healthcheck:
      # A server has a mode only as part of a majority. It doesn't sync its first snapshot, and wouldn't start again if a
      # power failure lost that.
      test: echo srvr | nc -w 3 localhost 2181 | grep Mode && sync /data/version-2/snapshot.*
      interval: 10s
      start_interval: 1s
      start_period: 5m

volumes:
  data:
  log:
