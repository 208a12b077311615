"""A cluster that begins with an earlier release, set up by hand. It is upgraded role by role, and then converted.

From then on its hosts and commands have a clock that can be put forward.
"""

from __future__ import annotations

import json
import os
import re
import shutil
import ssl
from pathlib import Path

from cluster import MEROS, PORT, READY, SETUP, Cluster, wait_until_ready
from hosts import FAKETIME, SHIFTED_CLOCK, Host, Lan
from load import database
from test_setup import eventually

OLD_REDIS, OLD_PORT = "/old/redis", 6380
# OpenSSL's X509_V_FLAG_NO_CHECK_TIME. This process keeps the real clock.
AT_ANY_TIME = 0x200000


class UpgradedCluster(Cluster):
    def __init__(self, lan: Lan, old: Path, agent_flags: str) -> None:
        super().__init__(lan)
        self._old, self._agent_flags = old, agent_flags
        self.days_ahead = 0
        # All hosts see this folder, as they would a mounted share.
        self.folder.chmod(0o755)
        self.program = Path(shutil.copy(MEROS, self.folder / "meros"))

    def begin(self) -> None:
        """Starts the earlier release, and a Redis on it."""
        first = self.servers[0]
        self._configure(first, "master", "MEROS_INIT=true")
        printed = eventually(first, f"{self._old} master tokens")
        tokens = dict(re.findall(r"(master|agent) --join (\S+)", printed))
        for host in self.servers[1:]:
            self._configure(host, "master", f"MEROS_JOIN={tokens['master']}")
        self._wait_for_masters()
        masters = ",".join(f"{host.address}:{PORT}" for host in self.servers)
        for host in self.servers:
            for role in ("marathon", "batch"):
                self._configure(host, role, f"MEROS_MASTER={masters}")
        images = f"MEROS_CONTAINERIZERS=mesos MEROS_DOCKER_REGISTRY={os.environ['MEROS_TEST_IMAGES']} MEROS_USERNS_REMAP=200000"
        for host in self.agents:
            self._configure(host, "agent", f"MEROS_JOIN={tokens['agent']} {images}")
        definition = json.dumps(database(OLD_REDIS, OLD_PORT) | {"role": "old"})
        eventually(first, f"curl -sf -X PUT -H 'Content-Type: application/json' -d '{definition}' localhost:8080/v2/apps{OLD_REDIS}")

    def upgrade(self) -> None:
        """In the order of docs/reference/upgrades.md."""
        for role, hosts in (("master", self.servers), ("agent", self.agents), ("marathon", self.servers), ("batch", self.servers)):
            for host in hosts:
                host.stop(role)
                self._start(host, role, self.program)
                self._wait_for_masters()
                eventually(self.servers[0], f"{MEROS} agents | grep -c ' active ' | grep -x 3")
                eventually(self.servers[0], f"curl -sf localhost:8080/v2/apps{OLD_REDIS} | grep TASK_RUNNING")

    def install(self, host: Host, line: str) -> None:
        """Converts a host as docs/reference/hosts.md describes, and turns on what a new cluster has."""
        is_server = host in self.servers
        host.stop("master" if is_server else "agent")
        options = "--gateway" if is_server else f"--agent-flag cluster-network {self._agent_flags}"
        self.enable(host, f"{line} {options}")

    def enable(self, host: Host, line: str) -> None:
        """Runs `meros init` or `join`, now and at each boot, and waits until the host works."""
        self.set_clock(host)
        host.run(f"ln -sf {host.folder}/clock /etc/faketimerc; sync /etc")
        times = host.log(SETUP).count(READY) if (host.folder / f"{SETUP}.log").exists() else 0
        host.enable(SETUP, f"{FAKETIME} {self.program} {line}")
        wait_until_ready(host, times + 1)

    def set_clock(self, host: Host, seconds_wrong: int = 0) -> None:
        (host.folder / "clock.new").write_text(f"{self.days_ahead * 86400 + seconds_wrong:+}\n")
        (host.folder / "clock.new").replace(host.folder / "clock")

    def environment(self, user: str) -> dict[str, str]:
        return super().environment(user) | SHIFTED_CLOCK | {"FAKETIME": f"+{self.days_ahead}d"}

    def tls_context(self) -> ssl.SSLContext:
        context = super().tls_context()
        context.verify_flags |= AT_ANY_TIME
        return context

    def set_up(self) -> None:
        # The first converted master would send them away.
        for host in self.servers:
            host.stop("batch")
            host.stop("marathon")
        super().set_up()
        self.servers[0].run(f"{self.program} init --network-pool 10.200.0.0/16")
        self.meros("upgrade", "--finalize")

    def _wait_for_masters(self) -> None:
        eventually(self.servers[0], f"{MEROS} masters | grep -Ec ' (leader|standby) +up ' | grep -x 3")

    def _configure(self, host: Host, role: str, settings: str) -> None:
        host.run(f"mkdir -p /etc/meros; printf '%s\\n' {settings} >/etc/meros/{role}.env")
        self._start(host, role, self._old)

    def _start(self, host: Host, role: str, binary: Path) -> None:
        host.start(role, f"env MEROS_ALLOW_ANONYMOUS=true $(cat /etc/meros/{role}.env) {binary} {role}")
