"""Runs commands through avmesos, which Airflow's Mesos provider uses.

Runs under `../cluster with`. Exits with 0 if everything behaves as in Mesos, and otherwise prints the difference.
The library processes an event when the next one begins: without others, that is a heartbeat. Offers have to
arrive without any help, also beside a framework that wants them too.
"""

import getpass
import os
import queue
import subprocess
import threading

from avmesos.client import MesosClient

PATIENCE = 60
NUDGE_EACH = 0.2


class Conversation:
    def __init__(self, name="avmesos"):
        self.events = queue.Queue()
        self.offers = []
        self.client = MesosClient(
            ["http://" + os.environ["MASTER"]], frameworkName=name, frameworkUser=getpass.getuser()
        )
        self.client.set_failover_timeout(1000)
        for kind in (MesosClient.SUBSCRIBED, MesosClient.OFFERS, MesosClient.UPDATE):
            self.client.on(kind, lambda event, kind=kind: self.events.put((kind, event)))
        threading.Thread(target=self.client.register, daemon=True).start()
        self.driver = self.next(MesosClient.SUBSCRIBED)

    def next(self, wanted, patience=PATIENCE):
        """Waits for the next event of this kind. Keeps offers that arrive meanwhile."""
        if wanted == MesosClient.OFFERS and self.offers:
            return self.offers.pop()
        for _ in range(int(patience / NUDGE_EACH)):
            try:
                kind, event = self.events.get(timeout=NUDGE_EACH)
            except queue.Empty:
                if wanted != MesosClient.OFFERS:
                    self.nudge()
                continue
            if kind == wanted:
                return event
            if kind == MesosClient.OFFERS:
                self.offers.append(event)
        raise SystemExit(f"no {wanted} came")

    def nudge(self):
        """Makes the master send an event, so that the library processes the previous one."""
        client = self.client
        if client.streamId and client.frameworkId:
            # During a reconnection, get_driver() would keep the old stream's id for good.
            driver = MesosClient.SchedulerDriver(client.mesos_url, client.frameworkId, client.streamId)
            driver.reconcile([{"task_id": {"value": "nobody"}}])

    def status(self, task, state):
        while True:
            status = self.next(MesosClient.UPDATE)["status"]
            if status["task_id"]["value"] == task and status["state"] == state:
                print("scheduler hears", task, state, status.get("reason", ""), flush=True)
                return status

    def launch(self, task, command):
        offer = self.next(MesosClient.OFFERS)[0]
        agent = offer.get_offer()["agent_id"]
        scalar = lambda name, value: {"name": name, "type": "SCALAR", "scalar": {"value": value}}
        offer.accept([{
            "name": task, "task_id": {"value": task}, "agent_id": agent,
            "resources": [scalar("cpus", 0.1), scalar("mem", 32)],
            "command": {"shell": True, "value": command},
        }], {"filters": {"refuse_seconds": 0.1}})
        return agent["value"]


def cluster(*order):
    print("cluster  ", *order, flush=True)
    subprocess.run([os.environ["CLUSTER_CONTROL"], *order], check=True, stdout=subprocess.DEVNULL)


def start_busy_framework():
    """Starts a framework that always wants offers, and declines each one for a moment."""
    busy = Conversation("busy")

    def decline():
        while True:
            kind, offers = busy.events.get()
            for offer in offers if kind == MesosClient.OFFERS else ():
                offer.decline({"filters": {"refuse_seconds": 0.5}})

    threading.Thread(target=decline, daemon=True).start()
    return busy


def main():
    busy = start_busy_framework()
    scheduler = Conversation()
    framework = scheduler.client.frameworkId
    scheduler.launch("works", "exit 0")
    scheduler.status("works", "TASK_FINISHED")
    busy.client.stop = True
    busy.driver.tearDown()
    scheduler.launch("fails", "exit 3")
    scheduler.status("fails", "TASK_FAILED")
    agent = scheduler.launch("lasts", "exec sleep 1000")
    scheduler.status("lasts", "TASK_RUNNING")

    cluster("kill", "master")
    cluster("start", "master")
    scheduler.next(MesosClient.SUBSCRIBED)
    if scheduler.client.frameworkId != framework:
        raise SystemExit("the framework has another id")
    lasts = {"task_id": {"value": "lasts"}, "agent_id": {"value": agent}}
    scheduler.client.get_driver().reconcile([lasts])
    scheduler.status("lasts", "TASK_RUNNING")
    scheduler.client.get_driver().kill(agent, "lasts")
    scheduler.status("lasts", "TASK_KILLED")
    scheduler.client.get_driver().tearDown()
    print("avmesos: a scheduler works as with Mesos")


if __name__ == "__main__":
    main()
