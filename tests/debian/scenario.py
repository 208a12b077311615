"""The life of a cluster with a server and an agent. `run` gives it a root directory with packages and images in /out."""

from __future__ import annotations

import json
import re
import sys
import time
from pathlib import Path

from machines import Machine, two_machines

# Emulation is many times slower than the hosts that the defaults are made for.
PATIENCE = "--timeout 10m"
SET_UP = f"{PATIENCE} --agent-flag docker-registry=/out"
LEASES = "--marathon-flag leader-timeout=60000 --batch-flag leader-timeout=60000"
APPS = ("cache", "client", "web")
STEPS = ("install", "init", "join", "start_apps", "check_apps", "check_isolation", "reboot", "upgrade", "check_hosts")
CURL = "curl --silent --show-error --max-time 30"
REDIS = "timeout 60 meros exec client -- redis-cli -h cache"


def assert_equal(found: object, expected: object) -> None:
    assert found == expected, f"found {found}, expected {expected}"


class Cluster:
    def __init__(self, server: Machine, agent: Machine) -> None:
        self.server, self.agent = server, agent
        self.roles = {server: ("master", "agent", "marathon", "batch", "gateway"), agent: ("agent",)}
        self.token = ""

    def install(self) -> None:
        print(self.server.run("grep PRETTY_NAME /etc/os-release; uname -r; dpkg-query --show systemd nftables util-linux"))
        for host in self.roles:
            assert_equal(host.run("stat --file-system --format %T /sys/fs/cgroup"), "cgroup2fs")
            host.run("dpkg --install /out/first.deb")
            host.run("grep '^meros ' /sys/kernel/security/apparmor/profiles")

    def init(self) -> None:
        # There is no default route to take the address from.
        output = self.server.run(f"meros init --advertise {self.server.address} {SET_UP} {LEASES}")
        self.token = re.findall(r"sudo meros join (\S+)", output)[0]

    def join(self) -> None:
        self.agent.run(f"meros join {self.token} {SET_UP}")

    def start_apps(self) -> None:
        self.server.run("meros network create back")
        for host, app in (
            (self.agent, "cache --network back -v data:/data redis"),
            (self.server, "client --network back --stop-grace-period 0s redis sleep 99999"),
            (self.agent, "web -p 8000:80 --domain web.test nginx"),
        ):
            self.server.run(f"meros app run {PATIENCE} --cpus 0.1 --constraint node.hostname=={host.address} --name {app}")
        # Redis has it only in memory until it gets its stop signal.
        self.server.eventually(f"{REDIS} set order bicycle | grep OK")

    def check_apps(self) -> None:
        self.server.eventually(f"{REDIS} get order | grep bicycle")
        for client, host in ((self.server, self.agent), (self.agent, self.server)):
            client.eventually(f"{CURL} {host.address}:8000 | grep 'Welcome to nginx'")
        self.agent.eventually(f"{CURL} --header 'Host: web.test' {self.server.address} | grep 'Welcome to nginx'")
        # Much more than the hosts' probes send in that time.
        size, before = 1_000_000, self.received_by_wireguard()
        self.server.run(f"meros exec client -- sh -c 'head -c {size} /dev/zero | redis-cli -h cache -x set ballast' | grep OK")
        assert self.received_by_wireguard() - before > size

    def check_isolation(self) -> None:
        address = self.task("cache")["ipAddresses"][0]["ipAddress"]
        probe = f"sh -c 'echo PING | nc -w 10 {address} 6379 || echo unreachable'"
        assert_equal(self.server.run(f"meros exec client -- {probe}"), "+PONG")
        assert_equal(self.server.run(f"meros exec web -- {probe}").split()[-1], "unreachable")

    def reboot(self) -> None:
        ids, boots = self.agent_ids(), self.on_each("cat /proc/sys/kernel/random/boot_id")
        self.check_services()
        for host in self.roles:
            host.begin_reboot()
        for host in self.roles:
            host.wait_until_booted()
        assert not set(boots) & set(self.on_each("cat /proc/sys/kernel/random/boot_id"))
        self.check_apps()
        assert_equal(self.agent_ids(), ids)

    def upgrade(self) -> None:
        tasks = self.tasks()
        self.server.run(f"meros upgrade {PATIENCE} --package /out/next.deb --backup-dir /tmp")
        for host, roles in self.roles.items():
            host.run("dpkg-query --show meros | grep '+next$'")
            for role in roles:
                host.run(f"tail -c 14 /proc/$(systemctl show --value --property MainPID meros-{role})/exe | grep 'another build'")
        self.check_apps()
        assert_equal(self.tasks(), tasks)
        self.server.run("meros job run --cpus 0.1 -- id -un | grep -x meros-task")

    def check_hosts(self) -> None:
        self.check_services()
        for report in self.on_each("meros doctor"):
            # The machines have no time server.
            assert not re.search(r"^warning +(?! |clock)", report, re.MULTILINE), report

    def check_services(self) -> None:
        """None has failed, and no role has ended by itself since the boot."""
        assert_equal(self.on_each("systemctl --failed --no-legend"), ["", ""])
        assert_equal(self.on_each("journalctl --boot --quiet --grep 'meros.*Scheduled restart' || :"), ["", ""])

    def on_each(self, script: str) -> list[str]:
        return [host.run(script) for host in self.roles]

    def agent_ids(self) -> list[tuple[str, str]]:
        ids = sorted((it["hostname"], it["id"]) for it in json.loads(self.server.run("meros agents --json")))
        assert_equal([name for name, _ in ids], [host.address for host in self.roles])
        return ids

    def task(self, app: str) -> dict:
        (task,) = json.loads(self.server.run(f"meros app show {app} --json"))["tasks"]
        return task

    def tasks(self) -> tuple[list[str], list[str]]:
        """Their ids, and their processes."""
        processes = self.on_each(r"grep -lsaE '^(redis-server|nginx: master|sleep.99999)' /proc/[0-9]*/cmdline || :")
        assert_equal([len(it.split()) for it in processes], [1, 2])
        return [self.task(app)["id"] for app in APPS], processes

    def received_by_wireguard(self) -> int:
        (link,) = filter(None, json.loads(self.agent.run("ip -json -statistics link show type wireguard")))
        return link["stats64"]["rx"]["bytes"]


def main() -> None:
    began = time.monotonic()
    with two_machines(Path(sys.argv[1])) as machines:
        cluster = Cluster(*machines)
        try:
            for step in STEPS:
                print(f"{time.monotonic() - began:4.0f} s  {step}", flush=True)
                getattr(cluster, step)()
        except AssertionError:
            for host in machines:
                print(f"== {host.name}", host.attempt("journalctl --lines 80 --unit '*meros*'; meros doctor")[1], sep="\n", flush=True)
            raise
    print(f"{time.monotonic() - began:4.0f} s  passed")


if __name__ == "__main__":
    main()
