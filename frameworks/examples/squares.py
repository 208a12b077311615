"""The framework of the tutorial: runs three tasks, and ends when they have. Takes the leading master's HOST:PORT."""

import getpass
import json
import sys
from http.client import HTTPResponse
from typing import Any
from urllib.request import Request, urlopen

Json = dict[str, Any]
TASKS = 3
NEEDS = {"cpus": 0.1, "mem": 32}


class Squares:
    def __init__(self, master: str) -> None:
        self.url = f"http://{master}/api/v1/scheduler"
        self.headers = {"Content-Type": "application/json", "Accept": "application/json"}
        self.identity: Json = {}
        self.launched = 0
        self.ended: set[str] = set()

    def call(self, kind: str, **fields: Any) -> HTTPResponse:
        body = {"type": kind.upper(), **self.identity, **({kind: fields} if fields else {})}
        response: HTTPResponse = urlopen(Request(self.url, json.dumps(body).encode(), self.headers))
        return response

    def run(self) -> None:
        events = self.call("subscribe", framework_info={"name": "squares", "user": getpass.getuser()})
        self.headers["Mesos-Stream-Id"] = events.headers["Mesos-Stream-Id"]
        while len(self.ended) < TASKS:
            event = json.loads(events.read(int(events.readline())))
            if event["type"] == "SUBSCRIBED":
                self.identity = {"framework_id": event["subscribed"]["framework_id"]}
            elif event["type"] == "OFFERS":
                for offer in event["offers"]["offers"]:
                    self.offered(offer)
            elif event["type"] == "UPDATE":
                self.updated(event["update"]["status"])
        self.call("teardown")

    def offered(self, offer: Json) -> None:
        free = {it["name"]: it["scalar"]["value"] for it in offer["resources"] if "scalar" in it}
        if self.launched == TASKS or any(free.get(name, 0) < need for name, need in NEEDS.items()):
            self.call("decline", offer_ids=[offer["id"]])
            return
        self.launched += 1
        task = {
            "name": "square",
            "task_id": {"value": f"square-{self.launched}"},
            "agent_id": offer["agent_id"],
            "command": {"value": f"echo $(({self.launched} * {self.launched}))"},
            "resources": [{"name": name, "type": "SCALAR", "scalar": {"value": need}} for name, need in NEEDS.items()],
        }
        launch = {"type": "LAUNCH", "launch": {"task_infos": [task]}}
        self.call("accept", offer_ids=[offer["id"]], operations=[launch], filters={"refuse_seconds": 0})

    def updated(self, status: Json) -> None:
        print(status["task_id"]["value"], status["state"])
        if status["state"] not in ("TASK_STAGING", "TASK_STARTING", "TASK_RUNNING"):
            self.ended.add(status["task_id"]["value"])
        if "uuid" in status:
            self.call("acknowledge", agent_id=status["agent_id"], task_id=status["task_id"], uuid=status["uuid"])


if __name__ == "__main__":
    Squares(sys.argv[1]).run()
