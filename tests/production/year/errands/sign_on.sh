# shellcheck shell=bash
undo auth remove-provider "$N"
undo auth remove-group "$N"
self_signed
openssl genrsa -out signing.key 2048
beside env LD_PRELOAD="$SHIFT" python3 "$(dirname "$0")/provider.py" "$HERE" 14443
soon issuer curl -fsS -m 5 --cacert crt "https://$HERE:14443/.well-known/openid-configuration"
meros auth set-provider "$N" --issuer "https://$HERE:14443" --client-id meros --authority crt
meros auth set-group "$N" viewer:shop --provider-group "$N:staff"
# shellcheck disable=SC2034 # `as` finds it
TOKEN_ann=
masters=$MEROS_MASTER
as ann
unset MEROS_MASTER
meros login "$masters" --authority "$SSL_CERT_FILE" --provider "$N" --device
shows "$N:ann@example.com" meros auth whoami
shows shop/web meros app list
as admin
MEROS_MASTER=$masters shows "$N:ann" meros token list
as ann
meros logout
as admin
export MEROS_MASTER=$masters
lacks "$N:ann" meros token list
meros auth remove-group "$N"
meros auth remove-provider "$N"
lacks "$N" meros auth providers
