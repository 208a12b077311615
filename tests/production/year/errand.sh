#!/usr/bin/env bash
# The functions of the scripts in errands: `errand.sh SCRIPT`, or `errand.sh clean_up`. errand.py sets the variables.
#
#   N              a new name
#   AGENT, OTHER   two agents
#   COUNT          2 or 3
#   HERE           the address at which the cluster reaches the script's own servers
set -euo pipefail
who="admin"

as() { who=$1; }

# Runs a command without a line in the journal.
quietly() {
    local token=TOKEN_$who
    timeout 240 env LD_PRELOAD="$SHIFT" MEROS_TOKEN="${!token}" "$PROGRAM" "$@"
}

meros() {
    echo "$who\$ meros$(printf ' %q' "$@")" | tee -a "$JOURNAL" >&2
    quietly "$@" || exit 1
}

# judge IS_PATIENT GREP_STATUS PATTERN COMMAND...: during a fault, each check waits for its end.
judge() {
    local end=$((SECONDS + 1)) output status command=("${@:4}")
    [ -z "$1$DISTURBED" ] || end=$((SECONDS + 240))
    echo "$who\$ ${command[*]}" >>"$JOURNAL"
    [ "${command[0]}" != meros ] || command[0]=quietly
    while :; do
        if output=$("${command[@]}" 2>&1); then
            grep -Eq -- "$3" <<<"$output" && status=0 || status=1
            [ $status != "$2" ] || return 0
        fi
        if [ -z "$1$DISTURBED" ] || [ $SECONDS -ge $end ]; then break; fi
        sleep 1
    done
    printf '%s %s in the output of %s:\n%s\n' "$([ "$2" = 0 ] && echo no || echo still)" "$3" "${*:4}" "$output" >&2
    exit 3
}

# shows PATTERN COMMAND...: a line of its output matches at once. `soon` waits for that, and `lacks` wants none.
shows() { judge '' 0 "$@"; }
soon() { judge yes 0 "$@"; }
lacks() { judge '' 1 "$@"; }
soon_lacks() { judge yes 1 "$@"; }

# beside COMMAND...: runs a server until the script ends.
beside() {
    "$@" >server.log 2>&1 &
    # shellcheck disable=SC2064 # the id is known only now
    trap "kill $!" EXIT
}

# Writes the files crt and key for such a server.
self_signed() {
    openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 36500 -subj "/CN=$N" \
        -addext "subjectAltName=IP:$HERE" -addext basicConstraints=CA:FALSE -keyout key -out crt
}

# undo ARGUMENTS...: a command for `clean_up`, should the script not reach its end. The last one runs first.
undo() { echo "$who$(printf ' %q' "$@")" >>undo; }

clean_up() {
    local user line
    touch undo
    while read -r user line; do
        as "$user"
        eval "(meros $line)" </dev/null || true
    done < <(tac undo)
    as admin
    for noun in app pod job volume secret config network route namespace token alert priority; do
        soon_lacks "$N" meros "$noun" list
    done
}

if [ "$1" = clean_up ]; then
    clean_up
else
    # shellcheck source=/dev/null
    source "$1"
fi
