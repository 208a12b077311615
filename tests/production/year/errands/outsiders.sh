# shellcheck shell=bash
undo framework remove "$N" --yes
undo backup destination remove "$N"
# A framework of somebody else, which goes away without a word.
info="{\"user\": \"nobody\", \"name\": \"$N\", \"failover_timeout\": 3600}"
curl --silent --insecure --max-time 3 --header "Authorization: Bearer ${TOKEN_admin:?}" --location-trusted --output events \
    --json "{\"type\": \"SUBSCRIBE\", \"subscribe\": {\"framework_info\": $info}}" "https://$GATEWAY:5050/api/v1/scheduler" || true
grep -q SUBSCRIBED events
shows "$N" meros framework list
meros framework remove "$N" --yes
lacks "$N" meros framework list
echo "password-$N" >password
meros backup destination set "$N" "/var/lib/$N" --password-file password
shows "$N" meros backup destination list
meros backup destination remove "$N"
lacks "$N" meros backup destination list
