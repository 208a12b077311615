"""Compares what containers see under `docker run` and under both runtimes with the table in the manual."""

from __future__ import annotations

import re
import unittest
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, field
from pathlib import Path

from cluster import RUNTIMES, Cluster, busybox, docker, run, until

MANUAL = Path(__file__).parents[2] / "docs/reference/containers.md"
HEADING = "## Differences from `docker run`"
OF_MESOS = re.compile(r"variable (MESOS_|MARATHON_|HOST$|PORTS?(\d|_|$))")
OF_AGENT = re.compile(r"variable (MEROS_CONTAINER|MESOS_SLAVE_ID)$")

Findings = dict[str, str]


@dataclass
class Case:
    name: str
    image: str
    options: list[str] = field(default_factory=list)
    has_volume: bool = False
    # Otherwise the image's probe runs until it is stopped.
    command: list[str] = field(default_factory=list)


class DockerRun:
    def __init__(self, cluster: Cluster, case: Case) -> None:
        self.name = f"{cluster.name}-{case.name}"
        cluster.callback(docker, "rm", "--force", "--volumes", self.name, check=False)
        options = [f"--{option}" for option in case.options + ["volume=/data"] * case.has_volume]
        self.start = docker("run", "--detach", "--name", self.name, "--memory=64m", *options, case.image, *case.command, check=False)

    def output(self) -> tuple[str, str]:
        done = docker("logs", self.name)
        return done.stdout, done.stderr

    def exec(self, *command: str) -> tuple[int, str]:
        done = docker("exec", self.name, *command, check=False)
        return done.returncode, done.stdout

    def stop(self) -> None:
        docker("stop", "--time=120", self.name)

    def exit(self) -> str:
        return docker("wait", self.name).stdout.strip() if self.start.returncode == 0 else "not started"


class App:
    def __init__(self, cluster: Cluster, case: Case, runtime: str) -> None:
        volumes = [
            {"containerPath": "data", "mode": "RW", "persistent": {"size": 5}},
            {"containerPath": "/data", "mode": "RW", "hostPath": "data"},
        ]
        more = {"args": case.command} if case.command else {"taskKillGracePeriodSeconds": 120}
        self.cluster = cluster
        self.id = cluster.deploy(case.name, runtime, case.image, case.options, volumes * case.has_volume, **more)

    def output(self) -> tuple[str, str]:
        return self.cluster.output(self.id, "stdout"), self.cluster.output(self.id, "stderr")

    def exec(self, *command: str) -> tuple[int, str]:
        done = self.cluster.exec(self.id, *command)
        return done.returncode, done.stdout

    def stop(self) -> None:
        task = self.cluster.task(self.id)["id"]
        self.cluster.call("DELETE", f"/v2/apps/{self.id}?force=true")

        def has_ended() -> bool:
            tasks = self.cluster.call("GET", "/tasks", port=5050)["tasks"]
            return any(it["id"] == task and it["state"] in ("TASK_FINISHED", "TASK_KILLED") for it in tasks)

        until(f"the end of {task}", has_ended)

    def exit(self) -> str:
        message = until(f"the end of {self.id}", lambda: self.cluster.app(self.id)["lastTaskFailure"]["message"])
        if message.startswith("Failed to launch container"):
            return "not started"
        return message.removeprefix("Container exited with status ").replace("Container terminated with signal Killed", "137")


def observe(container: DockerRun | App, case: Case) -> Findings:
    if case.command:
        return {f"exit code ({case.name})": container.exit()}

    def is_ready() -> bool:
        assert not isinstance(container, App) or container.cluster.task(container.id)
        return {"ready=yes", "waits=yes"} <= set(container.output()[0].splitlines())

    until(f"the probes of {case.name}", is_ready)
    found = {
        "exec: exit code": str(container.exec("sh", "-c", "exit 7")[0]),
        "exec: missing program": str(container.exec("nosuch")[0]),
        "exec: user and directory": " ".join(
            container.exec("sh", "-c", 'id -G; pwd; [ "$(printenv HOSTNAME)" = "$(hostname)" ]; echo $?')[1].split()
        ),
    }
    container.exec("sh", "-c", "sleep 777 &")
    found["exec: background process"] = "runs on" if "sleep 777" in container.exec("ps")[1] else "ends"
    container.stop()
    output, errors = container.output()
    found["standard error"] = " ".join(line for line in errors.splitlines() if "=" in line)
    lines = dict(line.split("=", 1) for line in output.splitlines())
    found["variables of the task's framework"] = "yes" if any(map(OF_MESOS.match, lines)) else "no"
    found["variables of the agent"] = "yes" if any(map(OF_AGENT.match, lines)) else "no"
    own = (OF_MESOS, OF_AGENT, re.compile("mount /mnt/mesos/sandbox/"))
    found |= {name: value for name, value in lines.items() if not any(pattern.match(name) for pattern in own)}
    return found


def documented() -> set[tuple[str, ...]]:
    section = MANUAL.read_text().partition(HEADING)[2].partition("\n## ")[0]
    rows = [line.replace("`", "").split("|")[1:5] for line in section.splitlines() if line.startswith("|")]
    return {tuple(cell.strip() for cell in row) for row in rows[2:]}


class Differences(unittest.TestCase):
    def test_the_manual_has_every_difference_and_no_other(self) -> None:
        cluster = self.enterContext(Cluster())
        cluster.start()
        layer, shared = busybox(), cluster.home / "shared"
        shared.mkdir()
        plain = cluster.image("plain", layer, {"Cmd": ["probe"], "Volumes": {"/declared": {}}})
        config = {"Entrypoint": ["probe"], "User": "app", "WorkingDir": "/tmp", "Env": ["A=image", "B=image"], "StopSignal": "SIGRTMIN+3"}
        configured = cluster.image("configured", layer, config)
        options = f"""init=true env=OPTIONS=1 env=B=option sysctl=net.core.somaxconn=1234 sysctl=kernel.shmmni=123 group-add=audio
            group-add=99 platform=linux/{run("dpkg", "--print-architecture").stdout.strip()} add-host=gateway:host-gateway
            hostname=box domainname=example.test ulimit=nofile=100:200 oom-score-adj=500 shm-size=8m read-only=true cap-drop=ALL
            cap-add=NET_RAW security-opt=no-new-privileges stop-signal=SIGTERM volume={shared}:/shared:ro,z
            mount=type=bind,source={shared},target=/bound mount=type=tmpfs,target=/tmpfs-new,tmpfs-mode=1770""".split()
        cases = [
            Case("defaults", plain, ["tmpfs=/tmpfs"]),
            Case("image", configured, has_volume=True),
            Case("options", plain, [*options, "user=app:logs", "workdir=/data"]),
            Case("no-network", plain, ["network=none"], command=["sh", "-c", "test -e /sys/class/net/eth0; exit $((6 + $?))"]),
            Case("missing", plain, command=["nosuch"]),
            Case("init", plain, ["init=true"], command=["sh", "-c", "kill -9 $$"]),
        ]

        def one(case: Case, runtime: str | None) -> Findings:
            try:
                return observe(App(cluster, case, runtime) if runtime else DockerRun(cluster, case), case)
            except AssertionError as error:
                return {f"case {case.name}": f"failed: {error}"}

        with ThreadPoolExecutor(6) as pool:
            started = [[pool.submit(one, case, runtime) for runtime in (None, *RUNTIMES)] for case in cases]
        found = set()
        for results in started:
            sides = [result.result() for result in results]
            names = {name for side in sides for name in side}
            failures = {name for name in names if name.startswith("case ")}
            rows = [(name, *(side.get(name, "-") for side in sides)) for name in failures or names]
            found |= {row for row in rows if len(set(row[1:])) > 1 or failures}
        marked = [
            (mark, row)
            for mark, rows in [("not in the manual", found - documented()), ("not found", documented() - found)]
            for row in sorted(rows)
        ]
        self.assertFalse(bool(marked), "".join(f"\n{mark}: | {' | '.join(row)} |" for mark, row in marked))
