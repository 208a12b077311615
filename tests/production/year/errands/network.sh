# shellcheck shell=bash
as blog
undo network remove "$N-a" "$N-b"
undo network rule remove "$N"
undo app remove "blog/$N-server" --force
undo app remove "blog/$N-client" --force
meros network create "$N-a"
meros network create "$N-b"
shows "$N-b" meros network list
small=(--cpus 0.05 --memory 32m --stop-grace-period 0s)
meros app run --name "blog/$N-server" --network "$N-a" --constraint "node.hostname==$AGENT" "${small[@]}" nginx
meros app run --name "blog/$N-client" --network "$N-b" --constraint "node.hostname==$OTHER" "${small[@]}" busybox sleep 99999
shows "$N-server" meros network show "$N-a"
# Its address changes when a fault replaces it.
visit() {
    local address
    address=$(quietly network show "$N-a" | grep "$N-server" | grep -Eom1 '10\.200\.[0-9]+\.[0-9]+') || return
    quietly exec "blog/$N-client" -- sh -c "timeout 3 wget -qO- http://$address || echo blocked"
}
shows blocked visit
meros network rule create "$N" --from "$N-b" --to "$N-a" -p 80
shows "$N" meros network rule list
soon 'Welcome to nginx' visit
shows "$N" meros network why "blog/$N-client" "blog/$N-server" 80
meros network rule remove "$N"
soon blocked visit
meros app remove "blog/$N-server" "blog/$N-client"
meros network remove "$N-a" "$N-b"
lacks "$N" meros network list
as admin
undo network pool remove "$N"
meros network pool add "$N" 10.210.0.0/16
shows "$N" meros network pool list
meros network pool remove "$N"
shows "$AGENT" meros network hosts
