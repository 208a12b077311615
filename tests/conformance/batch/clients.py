"""Uses the batch framework as the clients of Chronos and Metronome do."""

import json
import logging
import os
import re
import subprocess
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

import chronos
import httplib2
import receivers

START = [os.environ["CLUSTER_CONTROL"], "start", "batch"]
ADDRESS = subprocess.check_output(START, text=True, env=os.environ | receivers.VARIABLES).strip()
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
    for field, value in [("name", "a b"), ("schedule", "daily"), ("parents", ["x"])]:
        answer = call("POST", "/v1/scheduler/iso8601", 400, {"name": "a", "command": "true", field: value})
        assert answer["message"].startswith(f"{field}: "), answer


def chronos_tasks() -> None:
    executor = f"{sys.executable} {Path(__file__).with_name('executor.py')} {LOG}"
    jobs: dict[str, Any] = {
        "custom": {"executor": executor, "executorFlags": "-x"},
        "later": {"async": True, "dataProcessingJobType": True},
        "huge": {"cpus": 999},
    }
    for name, fields in jobs.items():
        call("POST", "/scheduler/iso8601", 204, {"name": name, "command": "true", **fields})
    wait_for(lambda: "is expected until" in str(call("GET", "/v1/batch/jobs/later/runs")))
    call("DELETE", "/scheduler/task/all", 204)
    task = call("GET", "/scheduler/job/stat/later")["taskStatHistory"][0]["taskId"]
    for count, status in [(2, 204), (-1, 400), (3, 204)]:
        call("POST", f"/scheduler/job/later/task/{task}/progress", status, {"numAdditionalElementsProcessed": count})
    call("PUT", f"/scheduler/task/{task}", 204, {"statusCode": 0})
    assert call("GET", "/scheduler/job/stat/later")["taskStatHistory"][0]["numElementsProcessed"] == 5
    expected = [("success", "idle"), ("fresh", "idle"), ("success", "idle")]
    wait_for(lambda: [(it["status"], it["state"]) for it in call("GET", "/scheduler/jobs/summary")["jobs"]] == expected)
    assert LOG.read_text() == "-x|true"
    for name in jobs:
        call("DELETE", f"/scheduler/job/{name}", 204)


def notifications() -> None:
    posts, task = receivers.posts, {"cmd": "exit 3"}
    injected = "a@example.test\r\nBcc: b@example.test"
    for notify in [{"mail": [injected]}, {"webhooks": [f"http://127.0.0.1:{receivers.FORBIDDEN}/"]}]:
        answer = call("PUT", "/v1/batch/jobs/x", 422, {"task": task, "notify": notify})
        assert answer["details"][0]["path"].startswith("/notify/")
    for name, server, why in [
        ("busy", receivers.URL, "localhost answered 503"),
        ("moved", receivers.URL, "localhost answered 307"),
        ("forbidden", f"http://localhost:{receivers.FORBIDDEN}", "no address of localhost is in --notify-hosts"),
        ("silent", receivers.URL, "no answer within 10s"),
    ]:
        job = f"/v1/batch/jobs/{name}"
        call("PUT", job, 201, {"task": task, "notify": {"webhooks": [f"{server}/{name}"]}})
        call("POST", f"{job}/runs", 201)
        wait_for(lambda: why in str(call("GET", job)["status"].get("lastUndelivered")))
    first, second = posts["/busy"]
    assert first == second and (first["event"], first["authorization"]) == ("failed", None)
    assert len(posts["/moved"]) == 1 and not {"/redirected", "/forbidden"} & posts.keys()

    owner = f"{injected}, Ops <ops@example.test>"
    call("POST", "/scheduler/iso8601", 204, {"name": "bad", "command": "exit 3", "retries": 0, "owner": owner})
    subject = "[east] [Chronos] job 'bad' failed!"
    wait_for(lambda: receivers.mails and all(subject in str(posts[path][-1]) for path in ["/chronos", "/slack"]))
    ((recipients, mail),) = receivers.mails
    assert (recipients, mail["Subject"]) == (["ops@example.test"], subject) and "status 3" in mail.get_content()
    assert [posts["/chronos"][-1][key] for key in ["errorCount", "authorization"]] == ["1", "Basic YTpi"]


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
chronos_tasks()
use_metronome()
notifications()
print("chronos-python, the requests of dcos job and notifications work")
