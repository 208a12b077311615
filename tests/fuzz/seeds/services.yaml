name: shop
x-common: &common
  restart: on-failure:3
  environment: [A, "B=${A:-x}${Z-$$y}"]
services:
  web:
    <<: *common
    image: nginx:1
    command: sh -c 'echo "a b"'
    ports: ["8080-8081:80-81/udp", "127.0.0.1::90", {target: 70, published: 7000}]
    volumes: ["./a:/a:ro", "data:/b", {type: tmpfs, target: /c, tmpfs: {size: 1m}}]
    healthcheck: {test: [CMD, "true"], interval: 1m30s, retries: 2}
    depends_on: {migrate: {condition: service_completed_successfully}}
    ulimits: {nofile: {soft: 1, hard: 2}}
    extra_hosts: ["a:host-gateway"]
    mem_limit: 1.5g
  migrate:
    image: db
    restart: "no"
volumes: {data: {}}
