name: starter
services:
  scheduler:
    build: .
    environment:
      WORKER_IMAGE: busybox
    restart: always
    deploy:
      labels:
        MEROS_TASK_IDENTITY: starter
