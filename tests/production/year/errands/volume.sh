# shellcheck shell=bash
undo volume remove "$N" --force --purge
undo backup remove "$N"
echo "data-$N" >file
tar -cf in.tar file
meros volume create "$N" --size 50m
meros volume import "$N" in.tar --agent "$AGENT"
shows "$N .*$AGENT" meros volume list
meros volume update "$N" --mode shared
meros volume resize "$N" 80m
shows shared meros volume show "$N"
meros volume move "$N" --to "$OTHER" --keep 1m
shows "$N .*$OTHER" meros volume list
shows vault meros backup destination list
meros backup create "$N" --to vault --volume "$N"
meros backup update "$N" --keep-last 3
meros backup run "$N"
shows "$N" meros backup snapshots "$N"
shows "$N .* ok" meros backup list
shows vault meros backup show "$N"
meros backup remove "$N"
meros volume remove "$N"
lacks "$N" meros volume list
meros volume reinstate "$(meros volume list --removed | awk -v name="$N" -v agent="$OTHER" '$0 ~ name && $0 ~ agent { print $1 }')"
meros volume export "$N" out.tar
shows "data-$N" tar -xOf out.tar
meros volume remove "$N" --purge
