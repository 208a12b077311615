# meros compose up examples/compose.yaml
name: site

services:
  web:
    image: busybox
    command: httpd -f -v -p 8000 -h /www
    ports:
      - "${WEB_PORT:-8088}:8000"
    configs:
      - source: page
        target: /www/index.html
    healthcheck:
      test: [CMD, grep, -q, Hello, /www/index.html]
      interval: 2s
    stop_grace_period: 1s
    deploy:
      replicas: 2
      resources:
        limits: { cpus: "0.5", memory: 64M }
      update_config:
        order: start-first
        failure_action: rollback

  visitor:
    image: busybox
    command:
      - sh
      - -c
      - while true; do wget -qO- http://web:8000 || echo "names of services need an agent that runs as root"; sleep 5; done
    depends_on: [web]
    stop_grace_period: 1s

configs:
  page:
    content: |
      Hello from ${COMPOSE_PROJECT_NAME}
