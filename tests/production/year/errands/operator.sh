# shellcheck shell=bash
undo alert remove "$N"
meros alert create "$N" --webhook "$WEBHOOK"
meros alert test "$N"
shows "$N" meros alert list
shows webhook meros alert show "$N"
meros alert remove "$N"
lacks "$N" meros alert list
meros alert configure --notify-hosts "$N.test:443"
shows "$N.test" meros alert configure
meros master recovery-key --replace >recovery.key
shows . cat recovery.key
meros master backup cluster.backup
shows cluster.backup find . -name cluster.backup -size +1k
meros debug bundle bundle.tar.gz
shows master tar -tf bundle.tar.gz
meros debug log-level "$AGENT" debug --for 5m
shows debug meros debug log-level "$AGENT"
meros debug log-level "$AGENT" info
meros agent prune "$AGENT"
shows "$AGENT" meros host list
shows RUNNING meros agent tasks "$AGENT"
shows marathon meros framework list
shows marathon meros framework show marathon
shows . meros framework why marathon
shows . meros framework executors
shows . meros framework operations
shows "$GATEWAY|server-1" meros gateway list
shows 6379 meros service list
shows . meros plugin list
shows . meros auth providers
shows . meros marathon show
shows master meros version
shows . meros quota enforce
shows early meros host replace-dead on
shows work.dir meros debug flags master
shows elected meros debug metrics master
shows version meros debug get master /version
shows 'agent --join' meros master tokens --ttl 1h
lacks shop meros app orphans
shows ^service meros plugin proto
shows _meros meros completions bash
meros man pages
shows meros-upgrade ls pages
