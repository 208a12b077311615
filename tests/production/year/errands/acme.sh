# shellcheck shell=bash
# Runs alone: a failed order is repeated only after minutes.
# Pebble's clock isn't shifted, so its certificates last for ten years. It validates no challenge; tests/e2e has those.
undo acme remove
undo domain remove "$N.test"
self_signed
cat >pebble.json <<END
{"pebble": {"listenAddress": "$HERE:14000", "managementListenAddress": "$HERE:15000", "certificate": "crt", "privateKey": "key",
    "certificateValidityPeriod": 315360000}}
END
beside env PEBBLE_VA_NOSLEEP=1 PEBBLE_VA_ALWAYS_VALID=1 PEBBLE_WFE_NONCEREJECT=0 pebble -config pebble.json
root() { curl -fsS -m 5 --cacert crt "https://$HERE:15000/roots/0" | tee root.pem; }
soon CERTIFICATE root
meros acme set "https://$HERE:14000/dir" --agree-to-terms --authority crt
shows "$HERE:14000" meros acme show
meros domain grant "$N.test" shop
as shop
undo route remove "$N"
meros route create "$N" --domain "$N.test" --to /shop/web
visit() { curl -sS -m 5 --cacert root.pem --resolve "$N.test:443:$GATEWAY" -w '%{certs}' "https://$N.test/"; }
soon 'Welcome to nginx' visit
first=$(visit | grep -m1 'Serial Number')
as admin
meros certificate renew "$N.test"
soon_lacks "$first" visit
meros acme remove
shows 'Welcome to nginx' visit
as shop
meros route remove "$N"
as admin
meros domain remove "$N.test"
