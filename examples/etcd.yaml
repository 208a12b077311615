# meros compose up examples/etcd.yaml
#
# Three members of etcd, each with a name and a volume of its own. They need a cluster network (docs/reference/networks.md).
# Clients join the network etcd_default and use http://etcd-0:2379,http://etcd-1:2379,http://etcd-2:2379.
name: etcd

services:
  etcd:
    image: ${ETCD_IMAGE:-quay.io/coreos/etcd:v3.5.21}
    x-meros-ordered:
      # No member is healthy without a second one, so they can't wait for each other.
      parallel: true
    deploy:
      replicas: 3
    environment:
      ETCD_NAME: "etcd-{{.Task.Slot}}"
      ETCD_DATA_DIR: /data/etcd
      ETCD_INITIAL_CLUSTER: etcd-0=http://etcd-0:2380,etcd-1=http://etcd-1:2380,etcd-2=http://etcd-2:2380
      # `existing` lets a member with a new volume join: see "Replace a member of etcd" in docs/reference/apps.md.
      ETCD_INITIAL_CLUSTER_STATE: ${ETCD_CLUSTER_STATE:-new}
      ETCD_INITIAL_ADVERTISE_PEER_URLS: "http://etcd-{{.Task.Slot}}:2380"
      ETCD_ADVERTISE_CLIENT_URLS: "http://etcd-{{.Task.Slot}}:2379"
      ETCD_LISTEN_PEER_URLS: http://0.0.0.0:2380
      ETCD_LISTEN_CLIENT_URLS: http://0.0.0.0:2379
      ETCD_SNAPSHOT_COUNT: ${ETCD_SNAPSHOT_COUNT:-100000}
    volumes:
      - data:/data
    healthcheck:
      test: [CMD, etcdctl, endpoint, health]
      interval: 2s
      start_interval: 1s

volumes:
  data:
