# shellcheck shell=bash
undo agent unreserve "$AGENT" --role "$N" --resources disk:64
undo agent remove-volume "$AGENT" "$N-disk" --yes
meros agent reserve "$AGENT" --role "$N" --resources disk:64
meros agent create-volume "$AGENT" "$N-disk" --role "$N" --size 16m
shows "$N-disk" meros agent show "$AGENT"
meros agent resize-volume "$AGENT" "$N-disk" --size 32m
shows "$N-disk: 32 MiB" meros agent show "$AGENT"
meros agent remove-volume "$AGENT" "$N-disk" --yes
meros agent unreserve "$AGENT" --role "$N" --resources disk:64
lacks "$N" meros agent show "$AGENT"
