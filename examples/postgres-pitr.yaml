# POSTGRES_PASSWORD=... PGBACKREST_IMAGE=... meros compose up examples/postgres-pitr.yaml
#
# One PostgreSQL that can return to any point in time. pgBackRest keeps base backups and the write-ahead log in the
# volume `archive`, which `meros backup` takes off the host. docs/reference/backups.md has the commands.
#
# pgBackRest has no official image. Add Debian's package to PostgreSQL's:
#   FROM postgres:18
#   RUN apt-get update && apt-get install --yes pgbackrest
# Before release 18, mount `data` at /var/lib/postgresql/data, and give that as pg1-path.
name: pitr

services:
  db:
    image: ${PGBACKREST_IMAGE:?an image with PostgreSQL and pgBackRest}
    restart: always
    command:
      - postgres
      - --archive-mode=on
      - --archive-command=pgbackrest archive-push %p
      # A commit is in the archive after so many seconds at the latest.
      - --archive-timeout=60
    environment:
      POSTGRES_PASSWORD_FILE: /run/secrets/password
      PGBACKREST_STANZA: db
      PGBACKREST_PG1_PATH: /var/lib/postgresql/18/docker
      PGBACKREST_REPO1_PATH: /var/lib/pgbackrest
      # With one full backup a day, you can go back a week.
      PGBACKREST_REPO1_RETENTION_FULL: 8
      PGBACKREST_START_FAST: "y"
      PGBACKREST_LOG_LEVEL_FILE: "off"
    secrets:
      - password
    volumes:
      - data:/var/lib/postgresql
      - archive:/var/lib/pgbackrest
    deploy:
      resources:
        limits:
          memory: 512m
    stop_grace_period: 1m
    healthcheck:
      test: [CMD, pg_isready, --host, localhost]
      interval: 5s
      start_interval: 1s
      # After a restore it first replays the log.
      start_period: 1h

secrets:
  password:
    environment: POSTGRES_PASSWORD

volumes:
  data:
  archive:
