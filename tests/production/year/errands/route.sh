# shellcheck shell=bash
undo domain remove "$N.test"
meros domain grant "$N.test" shop
shows "$N.test +shop" meros domain list
as shop
undo secret remove "$N"
undo certificate remove "$N"
undo route remove "$N"
openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -subj "/CN=$N" -addext "subjectAltName=DNS:$N.test" -keyout key -out crt
cat crt key >both
meros secret create "$N" both
meros certificate create "$N"
meros route create "$N" --domain "$N.test" --to /shop/web
visit() { curl -sS -m 5 --cacert crt --resolve "$N.test:443:$GATEWAY" "https://$N.test/"; }
soon 'Welcome to nginx' visit
shows "$N.test" meros route list
shows /shop/web meros route show "$N"
shows "$N" meros certificate list
shows "$N.test" meros certificate show "$N"
meros route remove "$N"
soon_lacks 'Welcome to nginx' visit
meros certificate remove "$N"
meros secret remove "$N"
as admin
meros domain remove "$N.test"
lacks "$N" meros domain list
