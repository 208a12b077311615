# shellcheck shell=bash
undo group remove "$N" --force
meros group create "$N"
meros group update "$N" --enforce-role=false
meros app init app.yaml --name "$N/app" --image nginx
cat >pod.json <<END
{"id": "/$N/pod", "containers": [{"name": "main", "resources": {"cpus": 0.05, "mem": 32}, "exec": {"command": {"shell": "exec sleep 99999"}}}]}
END
meros apply -f app.yaml -f pod.json
shows "$N/pod +1/1 +running" meros pod list
meros pod scale "$N/pod=$COUNT"
shows "/$N +$((COUNT + 1))/$((COUNT + 1)) +running" meros group list
meros group suspend "$N"
lacks RUNNING meros group tasks "$N"
meros group remove "$N"
lacks "$N" meros group list
echo "{\"apps\": [{\"id\": \"/$N/old\", \"cmd\": \"true\"}]}" >old.json
meros marathon import --from old.json --suspended
shows "$N/old +0/0" meros app list
meros group remove "$N"
