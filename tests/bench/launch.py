"""Launches tasks for `meros-bench frameworks`, and prints the seconds until all run.

usage: launch.py pymesos|ephemeral|durable MASTER TASKS
"""

import os
import sys
import time

import meros
import pymesos

KIND, MASTER, TASKS = sys.argv[1], sys.argv[2], int(sys.argv[3])
CPUS, MEM = 0.1, 32
running = set()


def note_running(task_id):
    running.add(task_id)
    if len(running) == TASKS:
        print(time.monotonic() - began, flush=True)
        os._exit(0)


class Packing(pymesos.Scheduler):
    launched = 0

    def resourceOffers(self, driver, offers):
        resources = [{"name": name, "type": "SCALAR", "scalar": {"value": amount}} for name, amount in (("cpus", CPUS), ("mem", MEM))]
        command = {"shell": False, "value": "/bin/sleep", "arguments": ["/bin/sleep", "1000"]}
        for offer in offers:
            free = sum(it["scalar"]["value"] for it in offer["resources"] if it["name"] == "mem")
            numbers = range(self.launched, min(self.launched + int(free // MEM), TASKS))
            self.launched += len(numbers)
            task = {"name": "sleeper", "agent_id": offer["agent_id"], "resources": resources, "command": command}
            if numbers:
                driver.launchTasks(offer["id"], [task | {"task_id": {"value": f"sleeper-{it}"}} for it in numbers])

    def statusUpdate(self, driver, status):
        if status["state"] == "TASK_RUNNING":
            note_running(status["task_id"]["value"])


began = time.monotonic()
if KIND == "pymesos":
    pymesos.MesosSchedulerDriver(Packing(), {"name": "bench", "user": "root", "checkpoint": True}, MASTER).run()
else:
    framework = meros.Framework("bench", meros.Context(MASTER), durable=KIND == "durable")
    framework.want("sleeper", meros.Task(["/bin/sleep", "1000"], cpus=CPUS, mem=MEM), TASKS)
    framework.on_change(lambda change: change.state == "running" and note_running(change.task_id))
    framework.run()
