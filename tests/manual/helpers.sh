# shellcheck shell=bash
# Functions for the hidden commands of a page. STATE is a folder of the runner.
set -o pipefail

# eventually COMMAND...: repeats the command until it succeeds, for at most a minute.
eventually() {
    local deadline=$((SECONDS + 60))
    until "$@" >"$STATE/attempt" 2>&1; do
        [ $SECONDS -lt $deadline ] || { cat "$STATE/attempt"; return 1; }
        sleep 0.2
    done
}

# prints PATTERN COMMAND...: the command succeeds, and a line of its output matches the extended regular expression.
prints() {
    local output
    output=$("${@:2}" 2>&1) && grep -Eq -- "$1" <<<"$output" && return
    printf 'expected %s in the output of %s:\n%s\n' "$1" "${*:2}" "$output"
    return 1
}

# printed PATTERN: the same for the output of the last block or table.
printed() { prints "$1" cat "$STATE/printed"; }

# answers URL PATTERN: the URL eventually answers with such a line.
answers() { eventually prints "$2" curl --silent --show-error --fail --max-time 5 "$1"; }

# webhook PORT FILE: until the page ends, appends each request to that port of loopback to the file.
webhook() {
    (python3 -c '
import http.server, sys
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        with open(sys.argv[2], "a") as log:
            print(self.requestline, body.decode(), file=log)
        self.wfile.write(b"HTTP/1.0 200 OK\r\n\r\ntaken\n")
    do_POST = do_GET
http.server.HTTPServer(("127.0.0.1", int(sys.argv[1])), Handler).serve_forever()' "$@" >/dev/null 2>&1 &)
    answers "http://127.0.0.1:$1/ready" taken
}

# task APP KEY: a value of the app's first running task; `address` is its host and first port.
task() {
    meros app show "$1" --json | python3 -c '
import json, sys
task = next(it for it in json.load(sys.stdin)["tasks"] if it["state"] == "TASK_RUNNING")
print("%s:%d" % (task["host"], task["ports"][0]) if sys.argv[1] == "address" else task[sys.argv[1]])' "$2"
}

# stop ROLE|all [SIGNAL]: stops the servers of a role. Without a signal, agents end their tasks.
stop() {
    local roles=$1 role file pid
    [ "$roles" != all ] || roles="init dev gateway batch marathon agent master"
    for role in $roles; do
        for file in "$STATE/$role"-*.pid; do
            [ -e "$file" ] || continue
            pid=$(<"$file")
            rm "$file"
            [ "$role" != init ] || meros leave --force --delete-volumes >/dev/null 2>&1
            kill "-${2:-$([ "$role" = agent ] && echo USR1 || echo TERM)}" "$pid" 2>/dev/null
            eventually has_ended "$pid" || return
        done
    done
}

# The first thread of a killed process can end before the others, which still hold its ports.
has_ended() { ! grep -qs '^State:.[^Z]' "/proc/$1"/task/*/status; }

# started ROLE OUTPUT: waits until the server that was just started in the background is ready.
started() {
    local pid=$! ready=' address=[^"]'
    case $1 in dev | init) ready=Ctrl-C ;; esac
    echo $pid >"$STATE/$1-$pid.pid"
    ln -s "$2" "$STATE/$1-$pid.log"
    until grep -q "$ready" "$2"; do
        ! has_ended $pid || return
        sleep 0.1
    done
}

# Only runs what the tests' build has made: cargo run [-p PACKAGE] [--bin NAME] -- ARGUMENTS
cargo() {
    local program=meros
    [ "$1" = run ] || return
    while shift && [ "$1" != -- ]; do
        [ "$1" != --bin ] || program=$2
    done
    # In the background it replaces the subshell, so that signals reach it.
    [ $BASHPID = $$ ] || exec "target/debug/$program" "${@:2}"
    "target/debug/$program" "${@:2}"
}
