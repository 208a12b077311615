"""Runs a task with a namespace's token at a standby master."""

import getpass
import os
import queue

from pymesos import MesosSchedulerDriver, Scheduler

states = queue.Queue()


class OneTask(Scheduler):
    has_launched = False

    def resourceOffers(self, driver, offers):
        if self.has_launched:
            return
        self.has_launched = True
        amounts = {"cpus": 0.1, "mem": 32}
        task = {
            "name": "one",
            "task_id": {"value": "one"},
            "agent_id": offers[0]["agent_id"],
            "command": {"value": "true"},
            "resources": [{"name": name, "type": "SCALAR", "scalar": {"value": it}} for name, it in amounts.items()],
        }
        driver.launchTasks(offers[0]["id"], [task])

    def statusUpdate(self, driver, status):
        states.put(status)


framework = {"name": "one-task", "user": getpass.getuser(), "role": "shop"}
driver = MesosSchedulerDriver(OneTask(), framework, os.environ["MASTER"], principal="shop/ci", secret=os.environ["TOKEN"])
driver.start()
while (status := states.get())["state"] in ("TASK_STARTING", "TASK_RUNNING"):
    pass
driver.stop()
driver.join()
assert status["state"] == "TASK_FINISHED", status
print("pymesos works at the one address")
