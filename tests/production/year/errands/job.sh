# shellcheck shell=bash
as blog
job=blog.$N
undo job remove "$job" --force
shows "$job" meros job init - --name "$job"
cat >job.json <<END
{"id": "$job", "task": {"cmd": "echo ran-$N; sleep 5", "mem": 32, "docker": {"image": "busybox"}}, "retry": {"limit": 3}}
END
meros job submit job.json
shows "$job" meros job list
meros job run "$job" >printed
shows "ran-$N" cat printed
shows succeeded meros job wait "$job"
shows "ran-$N" meros job logs "$job"
meros job retry "$job"
meros job run "$job" --no-wait
meros job stop "$job"
soon_lacks 'running|waiting' meros job history "$job"
shows "$job" meros job why "$job"
meros job suspend "$job"
shows '"suspended": true' meros job show "$job"
meros job resume "$job"
shows '"suspended": false' meros job show "$job"
meros job remove "$job"
lacks "$N" meros job list
