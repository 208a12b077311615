# Has each key whose mapping has changed since 0.2.0.
name: old
services:
  db:
    image: db
    hostname: primary
    ports: ["5432:5432"]
    networks: { default: { aliases: [db.example.com] } }
    healthcheck: { test: [CMD, ready, a b] }
    volumes:
      - /data:/data:z
      - { type: bind, source: /disk, target: /disk, bind: { create_host_path: false } }
  search.node:
    image: search
    restart: on-failure
    healthcheck: { interval: 5s }
    links: ["db:my.db"]
    deploy: { placement: { constraints: [node.labels.disk==ssd] }, restart_policy: { delay: 3s } }
  seed: { image: seed, restart: "no" }
  worker: { image: worker, depends_on: [db], volumes: ["/a:/a"], mem_limit: 1g }
