# shellcheck shell=bash
as blog
undo config remove "meros-set.$N"
undo secret remove "$N"
undo app remove "$N" --force
write() {
    echo "{kind: secret, name: $N, spec: {text: $1}}" >files/secret.yaml
    echo "{id: $N, instances: $2, cpus: 0.05, mem: 32, container: {docker: {image: busybox}}, args: [sleep, 99999],
      env: {WORD: {secret: word}}, secrets: {word: {source: $N}}, taskKillGracePeriodSeconds: 0}" >files/app.yaml
}
mkdir files
write first 1
meros apply -f files --strict --set "$N"
shows ^WORD=first$ meros exec "$N" -- env
write second "$COUNT"
meros apply -f files --strict --set "$N"
shows ^WORD=second$ meros exec "$N" -- env
shows 'no differences' meros diff -f files
shows "name: $N" meros export secrets
rm files/app.yaml
meros apply -f files --set "$N" --prune
lacks "$N" meros app list
meros config remove "meros-set.$N"
soon removed meros secret remove "$N"
