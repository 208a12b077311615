"""Three servers and three agents, set up as docs/masters.md and docs/security.md describe."""

from __future__ import annotations

import base64
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any, TypeVar

from hosts import Host, Lan

Json = Any
T = TypeVar("T")

ROOT = Path(__file__).resolve().parents[2]
MEROS = Path(os.environ["MEROS_BINARY"]).resolve()
SECRETS = {"ops": "s3cret", "marathon": "m4rathon", "batch": "b4tch"}
CREDENTIAL = f"ops:{SECRETS['ops']}"
MASTER, MARATHON, BATCH = 5050, 8080, 4400


def wait_for(what: str, check: Callable[[], T | None], patience: float = 60) -> T:
    deadline = time.monotonic() + patience
    while not (result := check()):
        assert time.monotonic() < deadline, f"waited {patience} s for {what}"
        time.sleep(0.1)
    return result


class Cluster:
    def __init__(self, lan: Lan) -> None:
        self.folder = lan.folder
        self.servers = [lan.add(f"server-{number}", number) for number in (1, 2, 3)]
        self.agents = [lan.add(f"agent-{number}", 10 + number) for number in (1, 2, 3)]
        self.hosts = self.servers + self.agents
        self.authority = self.folder / "authority.pem"

    def set_up(self) -> None:
        credentials = [{"principal": name, "secret": secret} for name, secret in SECRETS.items()]
        files = {f"{name}.secret": secret for name, secret in SECRETS.items()}
        files["credentials.json"] = json.dumps({"credentials": credentials})
        files["executors.key"] = base64.b64encode(os.urandom(32)).decode()
        for name, text in files.items():
            (self.folder / name).touch(0o600)
            (self.folder / name).write_text(text)
        meros = f"MEROS_CREDENTIALS={self.folder}/credentials.json MEROS_ACLS={ROOT}/examples/security/acls.json {MEROS}"
        authenticate = "--authenticate-http-readonly --authenticate-http-readwrite"

        def start_master(host: Host, how: str) -> None:
            own = f"--ip {host.address} --hostname {host.address} --tls require"
            host.enable("master", f"{meros} master {how} {own} {authenticate} --authenticate-http-frameworks")

        first = self.servers[0]
        start_master(first, "--init")
        wait_for("the authority", (first.disk / "master/authority.pem").exists)
        shutil.copy(first.disk / "master/authority.pem", self.authority)
        self._tls = ssl.create_default_context(cafile=self.authority)
        tokens = dict(re.findall(r"meros (master|agent) --join (\S+)", self.meros("master", "tokens")))
        for host in self.servers[1:]:
            start_master(host, f"--join {tokens['master']}")
        for host in self.agents:
            executors = f"--authenticate-http-executors --jwt-secret-key {self.folder}/executors.key"
            images = f"--containerizers mesos --docker-registry {os.environ['MEROS_TEST_IMAGES']}"
            host.enable("agent", f"{meros} agent --join {tokens['agent']} {authenticate} {executors} {images}")
        for host in self.servers:
            for role in ("marathon", "batch"):
                principal = f"--mesos-authentication-principal {role}"
                secret = f"--mesos-authentication-secret-file {self.folder}/{role}.secret"
                line = f"{role} --master https://{first.address}:{MASTER} {principal} {secret}"
                host.enable(role, f"SSL_CERT_FILE={self.authority} {meros} {line}")
        self.wait_until_whole()

    def meros(self, *arguments: str) -> str:
        """Runs a command as an operator who has named all servers."""

        def addresses(scheme: str, port: int) -> str:
            return ",".join(f"{scheme}{host.address}:{port}" for host in self.servers)

        environment = {
            "HOME": str(self.folder),
            "SSL_CERT_FILE": str(self.authority),
            "MEROS_CREDENTIAL": CREDENTIAL,
            "MEROS_MASTER": addresses("https://", MASTER),
            "MEROS_MARATHON": addresses("", MARATHON),
            "MEROS_BATCH": addresses("", BATCH),
        }
        line = [str(MEROS), *arguments]
        done = subprocess.run(line, env=environment, input="", capture_output=True, text=True, timeout=120, check=False)
        assert done.returncode == 0, f"meros {' '.join(arguments)}\n{done.stdout}{done.stderr}"
        return done.stdout

    def ask(self, host: Host, port: int, method: str, path: str, body: Json = None) -> Json:
        """The JSON of a successful answer, otherwise None. Follows no redirect."""
        if port == MASTER:
            connection = http.client.HTTPSConnection(host.address, port, timeout=3, context=self._tls)
        else:
            connection = http.client.HTTPConnection(host.address, port, timeout=3)
        headers = {
            "Authorization": f"Basic {base64.b64encode(CREDENTIAL.encode()).decode()}",
            "Content-Type": "application/json",
        }
        try:
            connection.request(method, path, None if body is None else json.dumps(body), headers)
            answer = connection.getresponse()
            return json.load(answer) if answer.status // 100 == 2 else None
        except (OSError, http.client.HTTPException):
            return None
        finally:
            connection.close()

    def ask_any(self, port: int, method: str, path: str, body: Json = None) -> Json:
        """The first successful answer of the servers that can be reached."""
        answers = (self.ask(host, port, method, path, body) for host in self.servers if host.is_reachable)
        return next((answer for answer in answers if answer is not None), None)

    def read(self, port: int, path: str) -> Json:
        return wait_for(f"an answer to {path}", lambda: self.ask_any(port, "GET", path))

    def host(self, name: str) -> Host:
        return next(host for host in self.hosts if name.split(":")[0] in (host.name, host.address))

    def leader(self) -> Host:
        """The server whose master leads."""
        return self.host(self.read(MASTER, "/state-summary")["hostname"])

    def marathon_leader(self) -> Host:
        return self.host(self.read(MARATHON, "/v2/leader")["leader"])

    def tasks(self, app: str) -> dict[str, Host]:
        tasks = self.read(MARATHON, f"/v2/apps{app}/tasks")["tasks"]
        return {task["id"]: self.host(task["host"]) for task in tasks if task["state"] == "TASK_RUNNING"}

    def active(self, kind: str) -> int:
        """How many `slaves` or `frameworks` are connected to the leading master."""
        summary = self.ask_any(MASTER, "GET", "/state-summary") or {}
        return sum(one["active"] for one in summary.get(kind, []))

    def wait_until_whole(self) -> None:
        def masters_are_up() -> bool:
            return len(re.findall(r" (leader|standby) +up ", self.meros("masters"))) == 3

        self.leader()
        wait_for("three masters", masters_are_up)
        wait_for("three agents", lambda: self.active("slaves") == 3)
        wait_for("two frameworks", lambda: self.active("frameworks") == 2)
        for host in self.servers:
            wait_for(f"Marathon on {host}", lambda host=host: self.ask(host, MARATHON, "GET", "/v2/info"))
            wait_for(f"the batch API on {host}", lambda host=host: self.ask(host, BATCH, "GET", "/v1/batch/jobs"))
