# shellcheck shell=bash
# Runs alone: a fault may replace the task, and its files with it.
as blog
app=blog/$N
meros app run --name "$app" --cpus 0.05 --memory 32m --stop-grace-period 0s busybox sh -c "echo said-$N; exec httpd -f -p 8000 -h /tmp"
soon "said-$N" meros logs "$app"
echo "page-$N" >page
meros cp page "$app:/tmp/page"
shows "page-$N" meros exec "$app" -- cat /tmp/page
shows stdout meros task files "$app"
shows "said-$N" meros task cat "$app" stdout
(meros port-forward "$app" 18000:8000) &
soon "page-$N" curl -sf 127.0.0.1:18000/page
pkill --full "port-forward $app"
soon "$N" meros top "$N"
meros app update "$app" -- sh -c "while sleep 0.5; do echo tick-$N; done"
first_line() { quietly "${@:2}" | head -n 1 || true; }
shows "tick-$N" first_line meros attach "$app"
meros app remove "$app"
as admin
meros container launch "$AGENT" "$N" -- sh -c "while sleep 0.5; do echo tick-$N; done"
shows "tick-$N" first_line meros container attach "$AGENT" "$N"
shows "$N" meros container list
shows "in-$N" meros container exec "$AGENT" "$N" -- echo "in-$N"
meros container kill "$AGENT" "$N"
shows ^137$ meros container wait "$AGENT" "$N"
meros container remove "$AGENT" "$N"
lacks "$N" meros container list
