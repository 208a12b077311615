"""Uses the batch framework as the clients of Chronos and Metronome do."""

import json
import logging
import os
import re
import subprocess
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import chronos
import httplib2

ADDRESS = subprocess.check_output([os.environ["CLUSTER_CONTROL"], "start", "batch"], text=True).strip()
LOG = Path(os.environ["CLUSTER"]) / "jobs.txt"
logging.disable(logging.ERROR)


def call(method: str, path: str, status: int = 200, body: Any = None) -> Any:
    sent = None if body is None else json.dumps(body)
    response, content = httplib2.Http().request(f"http://{ADDRESS}{path}", method, sent)
    assert response.status == status, (method, path, response.status, content)
    return json.loads(content) if content else None


def wait_for(condition: Callable[[], Any]) -> None:
    deadline = time.monotonic() + 30
    while not condition():
        assert time.monotonic() < deadline, call("GET", "/v1/batch/jobs")
        time.sleep(0.1)


def use_chronos(version: str | None, name: str) -> None:
    client = chronos.connect(ADDRESS, scheduler_api_version=version)
    LOG.write_text("")
    common = {"command": f"echo >>{LOG} $CHRONOS_JOB_NAME", "owner": "", "disabled": False, "async": False}
    parent = {**common, "name": name, "cpus": "0.5", "schedule": "R5/2999-01-01T00:00:00+02:00/P1D"}
    client.add(parent)
    client.add({**common, "name": "child", "parents": [name], "arguments": ["a", "b"], "uris": []})
    assert client.scheduler_graph() == f"node,child,fresh,idle\nnode,{name},fresh,idle\nlink,{name},child\n"
    assert client.job_stat(name)["taskStatHistory"] == []
    assert client.scheduler_stat_99th()[0] == {"jobNameLabel": "child", "time": 0.0}

    client.run(name)
    wait_for(lambda: [job["successCount"] for job in client.list()] == [1, 1])
    assert LOG.read_text() == f"{name}\nchild a b\n"
    assert re.fullmatch(rf"ct:\d+:0:{name}:.*", client.job_stat(name)["taskStatHistory"][0]["taskId"])
    assert client.scheduler_stat_mean()[0]["time"] > 0
    before = client.list()
    for job in before:
        client.update(job)
    assert client.list() == before

    client.update({**parent, "command": "sleep 100"})
    (found,) = client.search(command="SLEEP")
    assert (found["successCount"], found["cpus"], found["mem"], found["retries"]) == (1, 0.5, 128, 2)
    assert ("async" in found) == (version is None)
    client.run(name)
    client.run(name)
    wait_for(lambda: f"{name},success,1 running" in client.scheduler_graph())
    client.delete_tasks(name)
    wait_for(lambda: f"{name},success,idle" in client.scheduler_graph())
    client.delete(name)
    assert [job["schedule"] for job in client.list()] == ["R5/2999-01-01T00:00:00.000+02:00/P1D"]

    client.update({**common, "name": "child", "command": "false", "retries": 0, "schedule": "R1//PT1M"})
    wait_for(lambda: client.list()[0]["errorCount"] == 1)
    assert client.list()[0]["disabled"] and client.list()[0]["schedule"].startswith("R0/")
    client.delete("child")
    assert client.list() == [] and "gauges" in client.metrics()


def chronos_refuses() -> None:
    assert call("DELETE", "/v1/scheduler/job/nothing", 400)["status"] == "Bad Request"
    for field, value in [("name", "a b"), ("schedule", "daily"), ("parents", ["x"]), ("executor", "/bin/x")]:
        answer = call("POST", "/v1/scheduler/iso8601", 400, {"name": "a", "command": "true", field: value})
        assert answer["message"].startswith(f"{field}: "), answer


def use_metronome() -> None:
    jobs = "/service/metronome/v1/jobs"
    job = f"{jobs}/prod.backup"
    run = {"cmd": "sleep 100", "cpus": 0.1, "mem": 32, "disk": 0, "gpus": 0, "taskKillGracePeriodSeconds": 0}
    definition = {"id": "prod.backup", "description": "", "run": run}
    created = call("POST", jobs, 201, definition)["run"]
    assert repr((created["mem"], created["maxLaunchDelay"], created["restart"])) == "(32, 3600, {'policy': 'NEVER'})"
    call("POST", jobs, 409, definition)
    assert call("POST", jobs, 422, {"id": "x", "run": {**run, "mem": 1}})["details"][0]["path"] == "/run/mem"

    schedule = {"id": "nightly", "cron": "0 9 * * *", "timeZone": "Asia/Tokyo", "nextRunAt": ""}
    schedule |= {"concurrencyPolicy": "", "enabled": False}
    assert call("POST", f"{job}/schedules", 201, schedule)["nextRunAt"].endswith("T00:00:00.000+0000")
    call("POST", f"{job}/schedules", 409, schedule)
    call("PUT", f"{job}/schedules/nightly", 422, {**schedule, "cron": "0 0 31 2 *"})
    call("PUT", f"{job}/schedules/nightly", 200, {**schedule, "concurrencyPolicy": "FORBID"})
    listing = f"{jobs}?embed=activeRuns&embed=schedules&embed=historySummary"
    assert "activeRuns" not in call("GET", listing)[0]

    started = call("POST", f"{job}/runs", 201)["id"]
    assert re.fullmatch(r"\d{14}\w{5}", started)
    wait_for(lambda: call("GET", listing)[0]["activeRuns"][0]["status"] == "ACTIVE")
    call("DELETE", job, 409)
    call("POST", f"{job}/runs/{started}/actions/stop")
    assert call("GET", f"{job}/runs/{started}", 404)["message"] == "Job Run not found"
    wait_for(lambda: call("GET", listing)[0]["historySummary"]["failureCount"] == 1)

    call("PUT", job, 200, {**definition, "run": {**run, "cmd": "true"}})
    assert call("GET", f"{job}/schedules/nightly")["concurrencyPolicy"] == "FORBID"
    call("POST", jobs, 201, {"id": "huge", "dependencies": [{"id": "prod.backup"}], "run": {**run, "cpus": 99}})
    call("POST", f"{job}/runs", 201)
    wait_for(lambda: [entry["jobId"] for entry in call("GET", "/v1/queue")] == ["huge"])
    history = call("GET", f"{job}?embed=history")["history"]
    assert (history["failedFinishedRuns"][0]["id"], len(history["successfulFinishedRuns"])) == (started, 1)
    assert call("GET", "/v1/scheduler/jobs") == []

    call("DELETE", f"{job}/schedules/nightly")
    call("DELETE", f"{jobs}/huge?stopCurrentJobRuns=true")
    assert call("DELETE", job)["schedules"] == []
    assert call("GET", job, 404) == {"id": "prod.backup", "message": "Job not found"}


use_chronos("v1", "parent.job")
use_chronos(None, "parent job")
chronos_refuses()
use_metronome()
print("chronos-python and the requests of dcos job work")
