# shellcheck shell=bash
undo quota remove "$N"
undo priority remove "$N"
undo agent label "$AGENT" "$N-"
undo agent reactivate "$AGENT"
undo maintenance cancel "$OTHER"
meros quota set "$N" --limit cpus:1
shows "$N" meros quota list
shows "$N" meros role list
meros quota remove "$N"
lacks "$N" meros quota list
meros weight set "shop=$COUNT"
shows "shop +$COUNT" meros weight list
meros priority set "$N" 5
shows "$N +5" meros priority list
meros priority remove "$N"
meros agent label "$AGENT" "$N=yes"
shows "$N" meros agent show "$AGENT"
meros agent label "$AGENT" "$N-"
lacks "$N" meros agent show "$AGENT"
meros agent deactivate "$AGENT"
shows "$AGENT .*deactivated" meros agent list
meros agent reactivate "$AGENT"
lacks deactivated meros agent list
meros maintenance schedule "$OTHER" --in 1h
shows "$OTHER" meros maintenance list
meros maintenance cancel "$OTHER"
lacks "$OTHER" meros maintenance list
