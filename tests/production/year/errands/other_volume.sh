# shellcheck shell=bash
undo volume remove "$N" --force --purge
undo app remove "$N" --yes
put() { echo "$1" >file && tar -cf in.tar file && meros volume import "$N" in.tar --agent "$AGENT"; }
meros volume create "$N"
put first
meros app run --name "$N" -v "$N:/data" --cpus 0.05 --memory 32m --stop-grace-period 0s busybox sleep 99999
shows first meros exec "$N" -- cat /data/file
meros app scale "$N=0"
soon_lacks "$N" meros tasks
meros volume remove "$N" --force --purge
meros volume create "$N"
put second
meros app scale "$N=1" --no-wait
soon "volume accept $N" meros why "$N"
meros volume accept "$N" --replaces "$(quietly why "$N" | grep -Po -m1 -- '--replaces \K[\w-]+')"
soon second meros exec "$N" -- cat /data/file
meros app remove "$N" --yes
soon_lacks "$N" meros tasks
meros volume remove "$N" --force --purge
