# POSTGRES_PASSWORD=... PATRONI_IMAGE=... meros compose up examples/postgres.yaml
#
# PostgreSQL on three agents. Patroni chooses the primary through etcd, and a commit waits for a second member.
# They need a cluster network (docs/reference/networks.md). Clients join the network postgres_default and connect to
# "host=db-0,db-1,db-2 target_session_attrs=read-write".
#
# Patroni has no official image. Add Debian's packages to PostgreSQL's:
#   FROM postgres:17
#   RUN apt-get update && apt-get install --yes patroni python3-etcd
# Use Patroni 4.0.7 or later. In Debian 12's 3.0.2, a former primary that returns from a partition can overwrite
# the lock of its successor, whose commits are then lost.
name: postgres

# An unhealthy member must keep running: Patroni may be rewinding it, and a stop would leave its data unusable.
x-meros-defaults: compose

services:
  db:
    image: ${PATRONI_IMAGE:?an image with PostgreSQL and Patroni}
    user: postgres
    x-meros-ordered:
      # After a complete stop, only the last primary or its synchronous standby may lead, whatever their numbers.
      parallel: true
    deploy:
      replicas: 3
      placement:
        max_replicas_per_node: 1
      resources:
        limits:
          memory: 512m
    environment:
      PATRONI_NAME: "db-{{.Task.Slot}}"
      PATRONI_POSTGRESQL_CONNECT_ADDRESS: "db-{{.Task.Slot}}:5432"
      PATRONI_RESTAPI_CONNECT_ADDRESS: "db-{{.Task.Slot}}:8008"
      PATRONI_LOG_LEVEL: ${PATRONI_LOG_LEVEL:-INFO}
    command:
      - sh
      - -c
      - |
        password=$$(cat /run/secrets/password)
        export PATRONI_SUPERUSER_PASSWORD="$$password" PATRONI_REPLICATION_PASSWORD="$$password"
        export PATRONI_RESTAPI_USERNAME=postgres PATRONI_RESTAPI_PASSWORD="$$password"
        exec patroni /patroni.yaml
    networks: [default, consensus]
    configs:
      - source: patroni
        target: /patroni.yaml
    secrets:
      - password
    volumes:
      - data:/var/lib/postgresql/data
    # Patroni then gives up the leadership, so that the others needn't wait for `ttl`.
    stop_signal: SIGTERM
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, pg_isready, --host, localhost]
      interval: 5s
      start_interval: 1s
      # A new member first copies the database.
      start_period: 1h

  etcd:
    image: ${ETCD_IMAGE:-quay.io/coreos/etcd:v3.5.21}
    x-meros-ordered:
      parallel: true
    deploy:
      replicas: 3
      placement:
        max_replicas_per_node: 1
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
    networks: [consensus]
    volumes:
      - etcd:/data
    healthcheck:
      test: [CMD, etcdctl, endpoint, health]
      interval: 5s
      start_interval: 1s
      start_period: 5m

configs:
  patroni:
    content: |
      scope: db
      etcd3:
        hosts: etcd-0:2379,etcd-1:2379,etcd-2:2379
      restapi:
        listen: 0.0.0.0:8008
      postgresql:
        listen: 0.0.0.0:5432
        data_dir: /var/lib/postgresql/data/patroni
        pgpass: /tmp/pgpass
        # A member that has lost power during a rewind copies the primary's data again.
        remove_data_directory_on_rewind_failure: true
        authentication:
          superuser: {username: postgres}
          replication: {username: replicator}
        pg_hba:
          - local all all trust
          - host all all all scram-sha-256
          - host replication replicator all scram-sha-256
      bootstrap:
        initdb: [data-checksums, encoding: UTF8]
        dcs:
          ttl: 20
          loop_wait: 2
          retry_timeout: 9
          synchronous_mode: true
          synchronous_mode_strict: true
          postgresql:
            use_pg_rewind: true

secrets:
  password:
    environment: POSTGRES_PASSWORD

networks:
  # etcd has no passwords, so only Patroni may reach it.
  consensus:
    internal: true

volumes:
  data:
  etcd:
