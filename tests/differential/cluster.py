"""A master, Marathon, and an agent for each runtime; and images that both agents and `docker run` can use."""

from __future__ import annotations

import hashlib
import io
import json
import os
import signal
import subprocess
import sys
import tarfile
import tempfile
import urllib.request
import uuid
from contextlib import ExitStack
from functools import partial
from pathlib import Path
from typing import Any

sys.path.append(str(Path(__file__).resolve().parents[1] / "kit"))
from waiting import wait_for  # noqa: E402

Json = Any
BINARY = os.environ["MEROS_BINARY"]
SOCKET = os.environ["MEROS_TEST_DOCKER"]
RUNTIMES = {"docker": "mesos,docker", "built-in": "mesos"}
PATIENCE_SECS = 180
# An API may not listen yet, and its answer may still lack a field.
until = partial(wait_for, patience=PATIENCE_SECS, ignoring=(OSError, LookupError))


def run(*line: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
    done = subprocess.run(line, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=PATIENCE_SECS, check=False)
    assert done.returncode == 0 or not check, done
    return done


def docker(*arguments: str | Path, check: bool = True) -> subprocess.CompletedProcess[str]:
    return run("docker", "--host", f"unix://{SOCKET}", *arguments, check=check)


def archive(entries: list[tuple[str, bytes | str | None, int, int]]) -> bytes:
    """Each entry has a name, a mode and an owner, and is a file (bytes), a link (its target) or a directory."""
    result = io.BytesIO()
    with tarfile.open(fileobj=result, mode="w") as tar:
        for name, content, mode, owner in entries:
            entry = tarfile.TarInfo(name)
            entry.mode, entry.uid, entry.gid = mode, owner, owner
            if isinstance(content, bytes):
                entry.size = len(content)
                tar.addfile(entry, io.BytesIO(content))
            else:
                entry.type, entry.linkname = tarfile.SYMTYPE if content else tarfile.DIRTYPE, content or ""
                tar.addfile(entry)
    return result.getvalue()


def busybox(without: str = "") -> bytes:
    applets = sorted(set(run("/bin/busybox", "--list").stdout.split()) - {"busybox", without})
    directories = [("bin", 0o755, 0), ("etc", 0o755, 0), ("tmp", 0o1777, 0), ("tmpfs", 0o750, 0), ("data", 0o755, 472)]
    return archive(
        [(name, None, mode, owner) for name, mode, owner in directories]
        + [("bin/busybox", Path("/bin/busybox").read_bytes(), 0o755, 0)]
        + [(f"bin/{name}", "busybox", 0o777, 0) for name in applets]
        + [
            ("bin/probe", Path(__file__).with_name("probe.sh").read_bytes(), 0o755, 0),
            ("etc/accounts", b"root:x:0:0::/root:/bin/sh\napp:x:472:473::/home/app:/bin/sh\n", 0o644, 0),
            ("etc/passwd", "accounts", 0o777, 0),
            ("etc/group", b"root:x:0:\napp:x:473:\nlogs:x:7:app\naudio:x:29:\n", 0o644, 0),
        ]
    )


class Cluster(ExitStack):
    """Closing it removes all that it has made."""

    def start(self, agent_flags: str = "") -> None:
        self.agent_flags = agent_flags
        self.home = Path(self.enter_context(tempfile.TemporaryDirectory(prefix="meros-differential-")))
        self.name = f"differential-{uuid.uuid4().hex[:8]}"
        self.home.chmod(0o755)
        (self.home / "images").mkdir()
        self.images: list[str] = []
        self.callback(lambda: docker("image", "rm", "--force", *self.images, check=False))
        run("ip", "link", "set", "lo", "up")
        self.role("master", "master", "--port", "5050")
        self.agents = {runtime: self.start_agent(runtime) for runtime in RUNTIMES}
        self.role("marathon", "marathon", "--master", "127.0.0.1:5050", "--port", "8080", "--mesos-role", "web")
        until("both agents", lambda: len(self.call("GET", "/slaves", port=5050)["slaves"]) == 2)
        until("Marathon", lambda: self.call("GET", "/v2/info")["frameworkId"])

    def start_agent(self, runtime: str) -> subprocess.Popen[bytes]:
        number = list(RUNTIMES).index(runtime)
        flags = f"""--master 127.0.0.1:5050 --port {5051 + number} --advertise-ip 127.0.0.1 --attributes runtime:{runtime}
            --containerizers {RUNTIMES[runtime]} --docker-socket {SOCKET} --docker-remove-delay 0secs --kill-delay 0secs
            --docker-registry {self.home}/images --anonymous-exec --resources cpus:40;mem:8000;disk:4000 {self.agent_flags}"""
        # This signal also ends its tasks.
        return self.role(runtime, "agent", *flags.split(), stop=signal.SIGUSR1)

    def restart_agent(self, runtime: str) -> None:
        self.agents[runtime].kill()
        self.agents[runtime].wait()
        self.agents[runtime] = self.start_agent(runtime)

    def role(self, name: str, *arguments: str, stop: int = signal.SIGTERM) -> subprocess.Popen[bytes]:
        with (self.home / f"{name}.log").open("a") as log:
            line = [BINARY, *arguments, "--allow-anonymous", "--hostname", "127.0.0.1", "--work-dir", self.home / name]
            process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=log, stderr=log)
        self.callback(process.wait, PATIENCE_SECS)
        self.callback(process.send_signal, stop)
        return process

    def image(self, name: str, layer: bytes, config: Json) -> str:
        """Returns its full name."""
        name = f"{self.name}-{name}"
        description = {
            "architecture": run("dpkg", "--print-architecture").stdout.strip(),
            "os": "linux",
            "config": {"Labels": {"test": name}, **config},
            "rootfs": {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]},
        }
        manifest = [{"Config": "config.json", "RepoTags": [f"{name}:latest"], "Layers": ["layer.tar"]}]
        files = {"manifest.json": json.dumps(manifest).encode(), "config.json": json.dumps(description).encode(), "layer.tar": layer}
        file = self.home / "images" / f"{name}.tar"
        file.write_bytes(archive([(path, content, 0o644, 0) for path, content in files.items()]))
        self.images.append(name)
        docker("load", "--input", file)
        return name

    def call(self, method: str, path: str, body: Json = None, port: int = 8080) -> Json:
        data = None if body is None else json.dumps(body).encode()
        request = urllib.request.Request(f"http://127.0.0.1:{port}{path}", data, {"Content-Type": "application/json"}, method=method)
        with urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request, timeout=PATIENCE_SECS) as answer:
            return json.load(answer)

    def deploy(self, name: str, runtime: str | None, image: str, options: list[str], volumes: Json = (), **fields: Json) -> str:
        """Creates an app that isn't restarted, with options as in `init=true`. Returns its id."""
        parameters = [dict(zip(("key", "value"), option.split("=", 1), strict=True)) for option in options]
        app = {
            "id": f"{name}-{runtime or 'anywhere'}",
            "cpus": 1,
            "mem": 64,
            "container": {"type": "DOCKER", "docker": {"image": image, "parameters": parameters}, "volumes": volumes, "portMappings": []},
            "networks": [{"mode": "container/bridge"}],
            "constraints": [["runtime", "IS", runtime]] if runtime else [],
            "backoffSeconds": 3600,
            "maxLaunchDelaySeconds": 3600,
            "taskKillGracePeriodSeconds": 0,
            **fields,
        }
        self.call("POST", "/v2/apps", app)
        return app["id"]

    def app(self, name: str) -> Json:
        return self.call("GET", f"/v2/apps/{name}")["app"]

    def task(self, app: str) -> Json:
        def running() -> Json:
            found = self.app(app)
            assert "lastTaskFailure" not in found, found["lastTaskFailure"]
            return next((task for task in found["tasks"] if task["state"] == "TASK_RUNNING"), None)

        return until(f"a running task of {app}", running)

    def output(self, app: str, stream: str) -> str:
        files = self.home.glob(f"*/slaves/*/frameworks/*/executors/{app}.*/runs/latest/{stream}")
        return "".join(file.read_text() for file in files)

    def cli(self, *arguments: str) -> subprocess.CompletedProcess[str]:
        return run(BINARY, *arguments, check=False)

    def exec(self, app: str, *command: str) -> subprocess.CompletedProcess[str]:
        return self.cli("exec", self.task(app)["id"], "--", *command)
