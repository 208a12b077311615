# shellcheck shell=bash
meros image builder buildah
meros namespace update blog --allow build
as blog
undo image remove "$N" "$N:pushed" "$N-web:candidate"
undo app remove "$N"
printf 'FROM busybox\nCOPY page /\nSTOPSIGNAL SIGKILL\nCMD ["sleep", "99999"]\n' >Dockerfile
echo one >page
meros deploy -p "$N"
shows one meros exec "$N" -- cat /page
echo two >page
meros build -t "$N"
shows one meros exec "$N" -- cat /page
meros deploy -p "$N"
shows two meros exec "$N" -- cat /page
echo 'services: {web: {build: .}}' >compose.yaml
meros compose -p "$N" build
meros image push "$IMAGES/busybox.tar" "$N:pushed"
shows "$N-web" meros image list
shows layers meros image show "$N:pushed"
meros image remove "$N" "$N:pushed" "$N-web:candidate"
lacks "$N" meros image list
meros image prune --older-than 0s
meros app rollback "$N"
shows one meros exec "$N" -- cat /page
meros app remove "$N"
