# shellcheck shell=bash
undo namespace remove "$N" --yes
meros namespace create "$N" --quota 'cpus:1;mem:1g'
meros identity create ci --namespace "$N" --policy viewer
meros identity update ci --namespace "$N" --policy deployer
shows "$N/ci +deployer" meros identity list --namespace "$N"
shows deployer meros identity show ci --namespace "$N"
# shellcheck disable=SC2016 # the task's shell expands it
shows "namespace.:.$N" meros job run --namespace "$N" --task-identity ci --image busybox -- sh -c 'sed s/token.*// $MEROS_TASK_CONTEXT'
# shellcheck disable=SC2016 # the proxy sets it
shows "$N" meros proxy -- sh -c 'curl --silent "$MESOS_MASTER/objects/identities"'
meros identity remove ci --namespace "$N"
lacks "$N/ci" meros identity list --namespace "$N"
meros namespace remove "$N" --yes
