#!/bin/sh
# The first process of a container. Prints what it sees as `NAME=VALUE` lines, and then waits for signals.
say() { name=$1; shift; echo "$name=$*"; }
can() { name=$1; shift; if "$@" >/dev/null 2>&1; then say "$name" yes; else say "$name" no; fi; }
status() { awk -v key="$1:" '$1 == key { $1 = ""; print substr($0, 2) }' /proc/self/status; }
is_readable() { [ -n "$(head -c 1 "$1")" ]; }

tr '\0' '\n' </proc/$$/environ | sed "s/^/variable /; s/=$(hostname)\$/=the host name/"
say user "$(id -u):$(id -g)"
say groups "$(id -G | tr ' ' '\n' | sort -n | xargs)"
say "working directory" "$PWD"
say umask "$(umask)"
can "is process 1" test $$ = 1
for key in CapEff CapBnd NoNewPrivs Seccomp; do say "status $key" "$(status $key)"; done
say "memory limit" "$(cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/memory/memory.limit_in_bytes 2>/dev/null)"

# What is below /proc and /sys depends on the kernel, and the file systems of the host on the host.
awk '$2 !~ "^/(proc|sys)/" { print $2, $3, $4 }' /proc/mounts | while read -r path kind options; do
    case $path in
        /dev/init | */docker-init) ;;
        /dev* | /proc | /sys | /tmpfs*) say "mount $path" "$kind $(echo "$options" | tr , '\n' | grep -Ex 'r[ow]|nosuid|nodev|noexec' | xargs)" ;;
        *) say "mount $path" "${options%%,*}" ;;
    esac
done
for path in /dev/*; do [ "$path" = /dev/init ] || say "device $path" "$(stat -c '%A %t:%T' "$path")$(readlink "$path" | sed 's/^/ /')"; done
for path in / /tmpfs /tmpfs-new /data; do [ ! -e $path ] || say "mode and owner of $path" "$(stat -c '%a %u' $path)"; done
for path in /proc/interrupts /proc/keys /proc/timer_list /etc/mtab; do can "reads $path" is_readable $path; done
for path in / /data /tmpfs /shared; do [ ! -e $path ] || can "writes $path" touch "$path/file"; done
can "writes its sandbox" touch /mnt/mesos/sandbox/file
can "writes /proc/sys" test -w /proc/sys/kernel/shmmni
say "KB in /dev/shm" "$(df -k /dev/shm | awk 'NR == 2 { if ($2 > 65536) print "half of the RAM"; else print $2 }')"

for name in net/ipv4/ping_group_range net/ipv4/ip_unprivileged_port_start net/core/somaxconn kernel/shmmni kernel/domainname; do
    say "sysctl $name" "$(xargs </proc/sys/$name)"
done
can "has eth0" test -e /sys/class/net/eth0
can "reaches loopback" ping -c 1 127.0.0.1
say "length of the host name" "$(hostname | tr -d '\n' | wc -c)"
can "/etc/hostname has it" grep -qx "$(hostname)" /etc/hostname
if [ -n "${OPTIONS:-}" ]; then
    say "full host name" "$(hostname -f)"
    can "host-gateway is the gateway" grep -Eq "^$(ip route | awk '$1 == "default" { print $3 }')\\sgateway\$" /etc/hosts
    say "open files" "$(awk '/^Max open files/ { print $4, $5 }' /proc/self/limits)"
    say oom_score_adj "$(cat /proc/self/oom_score_adj)"
    say "process 1" "$(tr '\0' '\n' </proc/1/cmdline | head -n 1)"
    orphan=$(sh -c 'sleep 0.1 & echo $!')
    while [ -e "/proc/$orphan" ]; do sleep 0.1; done
    say "reaps orphans" yes
fi

echo "log before /dev/stdout is opened=kept"
sh -c 'echo "log to /dev/stdout=kept" >/dev/stdout' 2>/dev/null
echo "log to standard error=kept" >&2
can "reads standard input" read -r _

# A child that gets the stop signal too says so, because traps run in the order of their numbers.
sh -c 'trap "echo stop signal reaches children=yes; exit" TERM; trap exit WINCH; echo ready=yes; while :; do sleep 0.1; done' &
child=$!
# shellcheck disable=SC2064 # each trap names its own signal
for signal in 3 15 37; do trap "say 'stop signal' $signal; sleep 1; kill -WINCH $child 2>/dev/null; wait; exit" $signal; done
echo "waits=yes"
while :; do sleep 0.1; done
