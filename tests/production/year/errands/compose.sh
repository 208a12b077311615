# shellcheck shell=bash
as blog
undo compose -p "$N" down --volumes
cat >compose.yaml <<END
services:
  web:
    image: busybox
    command: "sh -c 'echo start >>/data/log; sync -f /data; echo up-$N; exec sleep 99999'"
    stop_grace_period: 0s
    volumes: ["data:/data"]
volumes:
  data:
END
shows busybox meros compose -p "$N" config compose.yaml
meros compose -p "$N" up compose.yaml
shows "$N" meros compose ls
shows 'web.*RUNNING|web.*running' meros compose -p "$N" ps
soon "up-$N" meros compose -p "$N" logs
meros compose -p "$N" stop
lacks "$N" meros task list
meros compose -p "$N" run --rm web sh -c 'echo once >/data/note; sync -f /data'
meros compose -p "$N" start
shows once meros compose -p "$N" exec web cat /data/note
meros compose -p "$N" restart
soon '^([2-9]|[1-9][0-9])$' meros compose -p "$N" exec web grep -c start /data/log
meros compose -p "$N" down --volumes
lacks "$N" meros app list
lacks "$N" meros volume list
