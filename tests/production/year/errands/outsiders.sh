# shellcheck shell=bash
undo framework remove "$N" --yes
undo backup destination remove "$N"
# A framework of somebody else, which goes away without a word.
info="{\"user\": \"nobody\", \"name\": \"$N\", \"failover_timeout\": 3600}"
exec 3< <(exec curl --silent --insecure --no-buffer --max-time 60 --header "Authorization: Bearer ${TOKEN_admin:?}" \
    --location-trusted --json "{\"type\": \"SUBSCRIBE\", \"subscribe\": {\"framework_info\": $info}}" "https://$GATEWAY:5050/api/v1/scheduler")
grep -q SUBSCRIBED <&3
kill $! || true
shows "$N" meros framework list
meros framework remove "$N" --yes
lacks "$N" meros framework list
echo "password-$N" >password
meros backup destination set "$N" "/var/lib/$N" --password-file password
shows "$N" meros backup destination list
meros backup destination remove "$N"
lacks "$N" meros backup destination list
