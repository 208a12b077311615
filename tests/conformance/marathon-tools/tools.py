"""Changes an app with marathon-deploy, and reads what its instances serve through mae; uses marathon-python."""

import json
import os
import subprocess
import sys
import time
from pathlib import Path

import requests
from mae.mae import MesosAppExporter
from marathon import MarathonApp, MarathonClient
from marathon.models.container import MarathonContainer, MarathonContainerVolume
from marathon.models.group import MarathonGroup

FOLDER = Path(os.environ["CLUSTER"])
MARATHON = "http://" + subprocess.check_output([os.environ["CLUSTER_CONTROL"], "start", "marathon"], text=True).strip()
EXPORTER = MesosAppExporter("127.0.0.1", int((FOLDER / "agent.port").read_text()))


def marathon_deploy(*arguments: str) -> None:
    program = Path(sys.executable).with_name("marathon-deploy")
    subprocess.run([program, "--marathon", MARATHON, *arguments], cwd=FOLDER, check=True)


def put(metric: str) -> None:
    app = {
        "id": "/web",
        "args": [os.environ["MEROS"], "serve", "--ip", os.environ.get("TASK_IP", "127.0.0.1"), "--text", metric],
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

# It predates Marathon 1.9, and so can't read groups, the queue or plans: see docs/reference/compatibility.md.
client = MarathonClient(MARATHON)
events = map(json.loads, client.event_stream(raw=True))
next(events)


def tasks_after(change: dict[str, str]) -> list[str]:
    """Follows the events of a deployment. Returns the states of the group's tasks."""
    client.list_deployments()
    next(e for e in events if e["eventType"] == "deployment_success" and e["id"] == change["deploymentId"])
    return sorted(task.state for task in client.list_tasks() if task.app_id.startswith("/shop/"))


volume = MarathonContainerVolume(container_path="data", mode="RW", persistent={"size": 10})
common = {"cmd": "exec sleep 1000", "cpus": 0.1, "mem": 32}
store = MarathonApp(id="/shop/db", role="shop", container=MarathonContainer(type="MESOS", volumes=[volume]), **common)
front = MarathonApp(id="/shop/web", dependencies=["db"], labels={"MEROS_ROLLOUT": '{"parallelism": 1}'}, **common)
created = client.create_group(MarathonGroup(id="/shop", apps=[store, front]))
assert tasks_after(created) == ["TASK_RUNNING"] * 2
assert tasks_after(client.scale_group("/shop", 2)) == ["TASK_RUNNING"] * 4
for app in client.list_apps(app_id="/shop"):
    version = app.version
    tasks_after(client.update_app(app.id, app))
    assert client.get_app(app.id).version == version, "sending it back changes nothing"
assert tasks_after(client.rollback_group("/shop", created["version"])) == ["TASK_KILLED"] + ["TASK_RUNNING"] * 2
assert tasks_after(client.delete_group("/shop")) == []

# The client leaves out an empty list of ports, which then gets Marathon's default. So the service has one.
web = {"image": "nginx", "expose": [80], "deploy": {"replicas": 0}}
(FOLDER / "compose.yaml").write_text(json.dumps({"name": "blog", "services": {"web": web}}))
subprocess.run([os.environ["MEROS"], "compose", "up", "--marathon", MARATHON], cwd=FOLDER, check=True)
[service] = client.list_apps(app_id="/blog")
version = service.version
tasks_after(client.update_app(service.id, service))
assert client.get_app(service.id).version == version, "a Compose file's service keeps its limits"
assert client.get_info().name == "marathon"
assert client.get_metrics()["timers"]
print("marathon-deploy, mae and marathon-python work")
