# shellcheck shell=bash
undo namespace release "$N"
undo namespace remove "$N" --yes
undo auth remove-group "$N"
meros namespace create "$N" --quota 'cpus:1;mem:1g'
meros namespace update "$N" --description "about-$N"
shows "about-$N" meros namespace show "$N"
shows "$N" meros namespace list
# shellcheck disable=SC2034 # `as` finds it
TOKEN_new=$(meros token create ci --namespace "$N" --policy deployer)
shows "ci +$N|$N/ci" meros token list
as new
shows "$N/ci" meros auth whoami
shows yes meros auth can-i update_apps "/$N/web"
meros app run --name "$N/web" --cpus 0.05 --memory 32m --stop-grace-period 0s busybox sleep 99999
lacks shop meros app list
echo "$TOKEN_new" >token
meros login "$MEROS_MASTER" --authority "$SSL_CERT_FILE" --token-file token
meros context set "$N" --master "$MEROS_MASTER" --authority "$SSL_CERT_FILE" --token-file token
meros context use "$N"
shows "$N/ci" meros --context "$N" auth whoami
meros context use local
meros context remove "$N"
lacks "^. *$N " meros context list
as admin
meros auth set-group "$N" cluster-viewer
shows "$N" meros auth groups
meros auth remove-group "$N"
meros token remove ci --namespace "$N"
is_refused() { (as new && ! quietly app list) && echo refused; }
shows refused is_refused
meros namespace remove "$N" --yes
lacks "$N" meros app list
meros namespace release "$N"
lacks "$N" meros namespace list
