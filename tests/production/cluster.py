"""Three servers and three agents, set up with one command each as docs/guides/install.md describes, and two teams."""

from __future__ import annotations

import http.client
import json
import os
import re
import ssl
import subprocess
import sys
import unittest
from pathlib import Path
from typing import Any

from hosts import Host, Lan

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit"))
from waiting import wait_for  # noqa: E402

Json = Any

ROOT = Path(__file__).resolve().parents[2]
MEROS = Path(os.environ["MEROS_BINARY"]).resolve()
PORT = 5050
# With the ports that each may publish.
TEAMS = {"shop": "6379,8000", "blog": "8001"}
# The name of `meros init` or `join` on a host, and what it prints when the host works.
SETUP, READY = "setup", "Ctrl-C stops the roles"
SERVER = "--foreground --no-agent --master-flag usage-interval=3secs"
IMAGES = f"--agent-flag containerizers=mesos --agent-flag docker-registry={os.environ['MEROS_TEST_IMAGES']}"

long_test = unittest.skipUnless(os.environ.get("MEROS_TEST_ALL") == "1", "only with tests/run --all")


def wait_until_ready(host: Host, times: int = 1) -> str:
    """Returns the output of `meros init` or `join` once it has said so many times that the host works."""

    def is_ready() -> bool:
        log = host.log(SETUP)
        assert not re.search("^error: ", log, re.MULTILINE), log
        return log.count(READY) >= times

    wait_for(f"the set-up of {host}", is_ready, patience=180)
    return host.log(SETUP)


def join_tokens(output: str) -> list[str]:
    """That for agents, and that for servers."""
    return re.findall(r"sudo meros join (\S+)", output)


def kill(host: Host, role: str) -> None:
    host.run(f"kill -KILL {host.children(SETUP)[role]}")


class Cluster:
    def __init__(self, lan: Lan) -> None:
        self.folder = lan.folder
        self.servers = [lan.add(f"server-{number}", number) for number in (1, 2, 3)]
        self.agents = [lan.add(f"agent-{number}", 10 + number) for number in (1, 2, 3)]
        self.hosts = self.servers + self.agents
        self.authority = self.folder / "authority.pem"
        self._tokens: dict[str, str] = {}

    def set_up(self) -> None:
        first = self.servers[0]
        self.install(first, f"init {SERVER}")
        for_agents, for_servers = join_tokens(wait_until_ready(first))
        for host in self.servers[1:]:
            self.install(host, f"join {for_servers} {SERVER}")
        for host in self.agents:
            self.install(host, f"join {for_agents} --foreground {IMAGES}")
        for host in self.hosts:
            wait_until_ready(host)
        self.sign_in()
        for team, ports in TEAMS.items():
            self.meros("namespace", "create", team, "--quota", "cpus:2;mem:2g", "--ports", ports)
        self.create_tokens()
        self.wait_until_whole()

    def sign_in(self) -> None:
        self.trust(self.servers[0].run("cat /etc/meros/cluster/authority.pem"))
        self._tokens["admin"] = self.servers[0].run("cat /etc/meros/cluster/admin.token").strip()

    def create_tokens(self) -> None:
        for team in TEAMS:
            self._tokens[team] = self.meros(*f"token create ci --namespace {team} --policy deployer --expires never".split()).strip()

    def trust(self, authority: str) -> None:
        self.authority.with_suffix(".new").write_text(authority)
        self.authority.with_suffix(".new").replace(self.authority)
        self._tls = self.tls_context()

    def tls_context(self) -> ssl.SSLContext:
        return ssl.create_default_context(cafile=self.authority)

    def install(self, host: Host, line: str) -> None:
        host.enable(SETUP, f"{MEROS} {line}")

    def print_logs(self) -> None:
        for host in self.hosts:
            for name, log in host.logs().items():
                print(f"== {name}", *log.splitlines()[-60:], sep="\n", file=sys.stderr)

    def environment(self, user: str) -> dict[str, str]:
        """That of the administrator or a team, who has named all servers."""
        return {
            "HOME": str(self.folder),
            "SSL_CERT_FILE": str(self.authority),
            "MEROS_TOKEN": self._tokens[user],
            "MEROS_MASTER": ",".join(host.address for host in self.servers),
        }

    def meros(self, *arguments: str, user: str = "admin") -> str:
        line, environment = [str(MEROS), *arguments], self.environment(user)
        # Unlike Python's own limit, this one shows what the command has printed, which says what it waited for.
        done = subprocess.run(["/usr/bin/timeout", "120", *line], env=environment, input="", capture_output=True, text=True, check=False)
        assert done.returncode == 0, f"meros {' '.join(arguments)}\n{done.stdout}{done.stderr}"
        return done.stdout

    def connect(self, host: Host, timeout: float) -> http.client.HTTPSConnection:
        return http.client.HTTPSConnection(host.address, PORT, timeout=timeout, context=self._tls)

    def headers(self, user: str) -> dict[str, str]:
        return {"Authorization": f"Bearer {self._tokens[user]}", "Content-Type": "application/json"}

    def ask(self, host: Host, method: str, path: str, body: Json = None, user: str = "admin") -> Json:
        """The JSON of a successful answer, otherwise None. Follows no redirect."""
        connection = self.connect(host, 3)
        try:
            connection.request(method, path, None if body is None else json.dumps(body), self.headers(user))
            answer = connection.getresponse()
            return json.load(answer) if answer.status // 100 == 2 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def ask_any(self, method: str, path: str, body: Json = None, user: str = "admin") -> Json:
        """The first successful answer of the servers that can be reached."""
        answers = (self.ask(host, method, path, body, user) for host in self.servers if host.is_reachable)
        return next((answer for answer in answers if answer is not None), None)

    def read(self, path: str, user: str = "admin") -> Json:
        return wait_for(f"an answer to {path}", lambda: self.ask_any("GET", path, user=user))

    def host(self, name: str) -> Host:
        return next(host for host in self.hosts if name.split(":")[0] in (host.name, host.address))

    def leader(self) -> Host:
        """The server whose master leads."""
        return self.host(self.read("/state-summary")["hostname"])

    def marathon_leader(self) -> Host:
        return self.host(self.read("/v2/leader")["leader"])

    def tasks(self, app: str) -> dict[str, Host]:
        tasks = self.read(f"/v2/apps{app}/tasks")["tasks"]
        return {task["id"]: self.host(task["host"]) for task in tasks if task["state"] == "TASK_RUNNING"}

    def active(self, kind: str) -> int:
        """How many `slaves` or `frameworks` are connected to the leading master."""
        summary = self.ask_any("GET", "/state-summary") or {}
        return sum(one["active"] for one in summary.get(kind, []))

    def wait_until_whole(self) -> None:
        def masters_are_up() -> bool:
            return len(re.findall(r" (leader|standby) +up ", self.meros("masters"))) == 3

        self.leader()
        wait_for("three masters", masters_are_up)
        wait_for("three agents", lambda: self.active("slaves") == 3)
        wait_for("two frameworks", lambda: self.active("frameworks") == 2)
        for host in self.servers:
            wait_for(f"Marathon on {host}", lambda host=host: self.ask(host, "GET", "/v2/info"))
            wait_for(f"the batch API on {host}", lambda host=host: self.ask(host, "GET", "/v1/batch/jobs"))
