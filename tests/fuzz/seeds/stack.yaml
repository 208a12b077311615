version: "3.9"
services:
  web:
    image: r.io:5000/web
    networks: {front: {aliases: [www]}}
    configs: [{source: a, target: /a, mode: 0440}]
    deploy:
      replicas: 2
      placement: {constraints: [node.role==worker], preferences: [spread: node.labels.rack]}
      resources: {limits: {cpus: "0.5", memory: 64M}}
      update_config: {parallelism: 1, delay: 10s, order: start-first}
      restart_policy: {condition: any, delay: 5s}
networks: {front: {driver: overlay}}
configs:
  a:
    content: |
      text
