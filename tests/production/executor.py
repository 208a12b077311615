"""A custom executor without a token. It reports its task as running, and notes each subscription in /run/shared."""

import base64
import contextlib
import http.client
import json
import os
import time
import uuid

ids = {"framework_id": {"value": os.environ["MESOS_FRAMEWORK_ID"]}, "executor_id": {"value": os.environ["MESOS_EXECUTOR_ID"]}}


def call(kind, message):
    connection = http.client.HTTPConnection(os.environ["MESOS_AGENT_ENDPOINT"])
    body = json.dumps({**ids, "type": kind.upper(), kind: message})
    connection.request("POST", "/api/v1/executor", body, {"Content-Type": "application/json", "Accept": "application/json"})
    return connection.getresponse()


while True:
    with contextlib.suppress(OSError, ValueError, http.client.HTTPException):
        events = call("subscribe", {})
        while True:
            event = json.loads(events.read(int(events.readline())))
            if event["type"] == "SUBSCRIBED":
                with open("/run/shared/subscriptions", "a") as file:
                    print(json.dumps(ids), file=file)
            elif event["type"] == "LAUNCH":
                status = {"task_id": event["launch"]["task"]["task_id"], "state": "TASK_RUNNING", "source": "SOURCE_EXECUTOR"}
                call("update", {"status": status | {"uuid": base64.b64encode(uuid.uuid4().bytes).decode()}})
    time.sleep(0.2)
