# shellcheck shell=bash
as blog
app=blog/$N
undo app remove "$app" --force
meros app run --name "$app" --cpus 0.05 --memory 32m --stop-grace-period 0s -e STEP=first busybox sleep 99999
shows "$app +1/1 +running" meros app list
meros app scale "$app=$COUNT"
shows "$COUNT wanted, $COUNT running" meros app show "$app"
meros app update "$app" -e STEP=second
shows ^STEP=second$ meros exec "$app" -- env
shows STEP meros app history "$app"
meros app rollback "$app"
shows ^STEP=first$ meros exec "$app" -- env
task=$(meros task list "$app" -q | sed -n 1p)
shows "$app" meros task show "$task"
meros task kill "$task"
soon_lacks "$task" meros app tasks "$app" -q
soon "$app +$COUNT/$COUNT +running" meros app list
meros app rebalance "$app"
meros app suspend "$app"
lacks RUNNING meros app tasks "$app"
meros app resume "$app"
shows "$app" meros app why "$app"
meros app export "$app" >app.json
meros app remove "$app"
lacks "$N" meros app list
meros app deploy app.json
shows "$app +$COUNT/$COUNT +running" meros app list
meros app remove "$app"
soon "change +delete +/v2/apps/$app" meros events --since 1h "$N"
