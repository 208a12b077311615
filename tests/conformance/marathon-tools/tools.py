"""Changes an app with marathon-deploy, and reads what its instances serve through mae."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import requests
from mae.mae import MesosAppExporter

FOLDER = Path(os.environ["CLUSTER"])
MARATHON = "http://" + subprocess.check_output([os.environ["CLUSTER_CONTROL"], "start", "marathon"], text=True).strip()
EXPORTER = MesosAppExporter("127.0.0.1", int((FOLDER / "agent.port").read_text()))


def marathon_deploy(*arguments: str) -> None:
    program = Path(sys.executable).with_name("marathon-deploy")
    subprocess.run([program, "--marathon", MARATHON, *arguments], cwd=FOLDER, check=True)


def put(metric: str) -> None:
    app = {
        "id": "/web",
        "args": [os.environ["MEROS"], "serve", "--ip", "127.0.0.1", "--text", metric],
        "cpus": 0.1,
        "mem": 64,
        "labels": {"prometheus.metrics.enabled": "true"},
        "healthChecks": [{"path": "/", "intervalSeconds": 1, "timeoutSeconds": 1}],
    }
    (FOLDER / "web.json").write_text(json.dumps(app))
    marathon_deploy("--put", "web.json")


def expect(metrics: list[str]) -> set[str]:
    """Checks what mae collects once deployments have ended. Returns the ids of the tasks."""
    while requests.get(f"{MARATHON}/v2/deployments").json():
        time.sleep(0.1)
    collected = [line for line in EXPORTER.collect().splitlines() if line]
    assert collected == metrics, collected
    return {task["id"] for task in requests.get(f"{MARATHON}/v2/tasks").json()["tasks"]}


expect([])
put("release 1")
expect(["release 1"])
put("release 2")
expect(["release 2"])
marathon_deploy("--appid", "/web", "--scale", "3")
before = expect(["release 2"] * 3)
marathon_deploy("--appid", "/web", "--restart")
assert expect(["release 2"] * 3).isdisjoint(before)
print("marathon-deploy and mae work")
