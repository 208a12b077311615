# shellcheck shell=bash
as blog
undo secret remove "$N"
undo config remove "$N.conf"
undo app remove "blog/$N" --force
echo "first-$N" >value
meros secret create "$N" value
meros config create "$N.conf" value
shows "$N" meros secret list
shows "$N" meros config list
echo "second-$N" >value
meros secret update "$N" value
meros config update "$N.conf" value
shows "second-$N" meros config cat "$N.conf"
shows "$N" meros config show "$N.conf"
lacks second meros secret show "$N"
as admin
meros secret rotate-key
as blog
meros app run --name "blog/$N" --cpus 0.05 --memory 32m --stop-grace-period 0s --secret "$N" busybox sleep 99999
shows "second-$N" meros exec "blog/$N" -- cat "/run/secrets/$N"
meros app remove "blog/$N"
meros secret remove "$N"
meros config remove "$N.conf"
lacks "$N" meros secret list
lacks "$N" meros config list
