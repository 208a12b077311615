"""A custom executor that writes its task's data to the file given as its argument."""

import base64
import json
import os
import sys
import urllib.request
import uuid
from pathlib import Path
from typing import Any


def call(kind: str, body: dict[str, Any]) -> Any:
    ids = {key: {"value": os.environ[f"MESOS_{key.upper()}"]} for key in ["framework_id", "executor_id"]}
    data = json.dumps({"type": kind.upper(), kind: body, **ids}).encode()
    url = f"http://{os.environ['MESOS_AGENT_ENDPOINT']}/api/v1/executor"
    request = urllib.request.Request(url, data, {"Content-Type": "application/json"})
    return urllib.request.build_opener(urllib.request.ProxyHandler({})).open(request)


events = call("subscribe", {})
while (event := json.loads(events.read(int(events.readline()))))["type"] != "ACKNOWLEDGED":
    if event["type"] == "LAUNCH":
        task = event["launch"]["task"]
        Path(sys.argv[1]).write_bytes(base64.b64decode(task["data"]))
        status = {"task_id": task["task_id"], "state": "TASK_FINISHED", "source": "SOURCE_EXECUTOR"}
        call("update", {"status": {**status, "uuid": base64.b64encode(uuid.uuid4().bytes).decode()}})
