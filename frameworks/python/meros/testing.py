"""A cluster for a framework's tests: a real master and real agents on this host, which a test can kill."""

from __future__ import annotations

import contextlib
import os
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

from .client import Client
from .context import Context, Json

T = TypeVar("T")


def wait_for(what: str, check: Callable[[], T | None], timeout: float = 60) -> T:
    """Returns the first result of `check` that is true."""
    deadline = time.monotonic() + timeout
    while not (result := check()):
        if time.monotonic() > deadline:
            raise TimeoutError(f"waited {timeout} s for {what}")
        time.sleep(0.1)
    return result


class Process:
    """A program of the test, which can be killed and started again."""

    def __init__(self, line: Sequence[str], log: Path, environment: Mapping[str, str]) -> None:
        self.line, self._log, self._environment = list(line), log, environment
        self.start()

    def start(self) -> None:
        with self._log.open("ab") as log:
            self.child = subprocess.Popen(self.line, env=self._environment, stdin=subprocess.DEVNULL, stdout=log, stderr=log)

    def kill(self) -> None:
        """With SIGKILL. An agent's tasks keep running."""
        self.child.kill()
        self.child.wait()

    def pause(self) -> None:
        self.child.send_signal(signal.SIGSTOP)

    def resume(self) -> None:
        self.child.send_signal(signal.SIGCONT)

    def output(self) -> str:
        return self._log.read_text(errors="replace")


class Cluster:
    """Use it in a `with` block. It runs `MEROS_BINARY`, or the `meros` of the PATH, and is open to all users of this host.

    Its agents are called `agent-0`, `agent-1`, …, and run commands without images. One that is away for 5 seconds is
    unreachable.
    """

    def __init__(self, agents: int = 2, resources: str = "cpus:2;mem:2048;disk:1024;ports:[]") -> None:
        binary = shutil.which(os.environ.get("MEROS_BINARY", "meros"))
        if binary is None:
            raise FileNotFoundError("the tests need `meros` in the PATH, or its path in MEROS_BINARY")
        self._binary, self._resources = binary, resources
        self.folder = Path(tempfile.mkdtemp(prefix="meros-test-"))
        self.folder.chmod(0o755)
        self._environment = {name: value for name, value in os.environ.items() if not name.startswith("MEROS_")}
        self._environment |= {"XDG_CONFIG_HOME": str(self.folder), "PYTHONUNBUFFERED": "1"}
        self._processes: list[Process] = []
        self.agents: list[Process] = []
        try:
            patience = ["--agent-ping-timeout", "1secs", "--max-agent-ping-timeouts", "5"]
            self.master, address = self._start_role("master", "master", patience)
            self.context = Context(address)
            self._client = Client(self.context)
            for _ in range(agents):
                self.add_agent()
        except BaseException:
            self.close()
            raise

    def __enter__(self) -> Cluster:
        return self

    def __exit__(self, kind: object, *_: object) -> None:
        if kind is not None:
            for process in self._processes:
                print("==", *process.line[:2], file=sys.stderr)
                print(*process.output().splitlines()[-30:], sep="\n", file=sys.stderr)
        self.close()

    def add_agent(self, attributes: str = "") -> Process:
        """`attributes` is written as `rack:r1;kind:fast`."""
        name = f"agent-{len(self.agents)}"
        flags = ["--master", self.context.master, "--hostname", name, "--resources", self._resources, "--containerizers", "mesos"]
        agent, _ = self._start_role("agent", name, flags + (["--attributes", attributes] if attributes else []))
        self.agents.append(agent)
        wait_for(name, lambda: any(it["hostname"] == name for it in self._client.request("GET", "/slaves")["slaves"]))
        return agent

    def start(self, *line: str, **variables: str) -> Process:
        """Starts a program that finds this cluster without any setting, such as `sys.executable, "framework.py"`."""
        return self._start(line, self._environment | {"MEROS_MASTER": self.context.master} | variables)

    def meros(self, *arguments: str) -> str:
        """The output of a command, such as `"why", "pool"`."""
        environment = self._environment | {"MEROS_MASTER": self.context.master}
        return subprocess.run([self._binary, *arguments], env=environment, check=True, stdout=subprocess.PIPE, text=True).stdout

    def running(self, name: str | None = None) -> dict[str, str]:
        """The agent's name for each task that the master knows to run, or for those with this name."""
        state = self._client.request("GET", "/state")
        agents = {it["id"]: it["hostname"] for it in state["slaves"]}
        tasks: list[Json] = [task for framework in state["frameworks"] for task in framework["tasks"] if name in (None, task["name"])]
        return {it["id"]: agents[it["slave_id"]] for it in tasks if it["state"] == "TASK_RUNNING"}

    def close(self) -> None:
        """Ends all processes and tasks, and removes their files."""
        for process in reversed(self._processes):
            if process not in self.agents:
                process.kill()
        for agent in self.agents:
            agent.kill()
            # Only an agent knows the processes of its tasks.
            with contextlib.suppress(subprocess.TimeoutExpired):
                subprocess.run([*agent.line, "--recover", "cleanup"], env=self._environment, capture_output=True, timeout=30, check=False)
        shutil.rmtree(self.folder, ignore_errors=True)

    def _start(self, line: Sequence[str], environment: Mapping[str, str]) -> Process:
        self._processes.append(Process(line, self.folder / f"{len(self._processes)}.log", environment))
        return self._processes[-1]

    def _start_role(self, role: str, name: str, flags: list[str]) -> tuple[Process, str]:
        line = [self._binary, role, "--ip", "127.0.0.1", "--work-dir", str(self.folder / name), *flags, "--port", "0"]
        process = self._start(line, self._environment)

        def address() -> re.Match[str] | None:
            if process.child.poll() is not None:
                raise RuntimeError(f"the {role} has ended: {process.output()}")
            return re.search(r"address=(127\.0\.0\.1:(\d+))", process.output())

        found = wait_for(f"the {role}", address)
        # It comes back on the same port.
        process.line[-1] = found[2]
        return process, found[1]
