# shellcheck shell=bash
as blog
app=blog/$N
undo app remove "$app" --force
meros app run --name "$app" --cpus 0.05 --memory 32m --stop-grace-period 0s busybox sleep 99999
meros app update "$app" --image missing --no-wait
soon "$app .*failing" meros status
shows missing meros why "$app"
meros app retry "$app"
shows "$app" meros deployment list
shows "$app" meros deployment show "$app"
meros deployment rollback "$app"
soon "$app +1/1 +running" meros app list
meros app update "$app" --image missing --no-wait
meros deployment stop "$app"
lacks "$app" meros deployment list
meros app remove "$app"
lacks "$N" meros app list
