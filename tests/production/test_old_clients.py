"""Unmodified clients of Mesos, Marathon and Chronos on a cluster made by `meros init`, with a member's token."""

from __future__ import annotations

import json
import os
import shlex
import shutil
import unittest
from pathlib import Path

from cluster import MEROS, PORT, ROOT, kill, long_test, wait_for
from test_hosts import OPTIONS
from test_images import WithMember
from test_setup import eventually, meros

PYTHON = os.environ["MEROS_TEST_OLD_CLIENTS"]
PYMESOS = ROOT / "tests/conformance/pymesos"
STATUS = "curl -s -o /dev/null -w '%{http_code}'"
CLIENTS = """
import collections.abc, os, chronos, marathon
from marathon.models.container import MarathonContainer

collections.Iterable = collections.abc.Iterable  # Python 3.10 has removed the name that marathon-python uses.
container = MarathonContainer(docker={"image": "busybox"})
app = marathon.MarathonApp(cmd="exec sleep 9999", cpus=0.1, mem=32, container=container, networks=[{"mode": "container/bridge"}])
marathon.MarathonClient(os.environ["MARATHON_URL"]).create_app("/shop/old", app)

client = chronos.connect(os.environ["CHRONOS_URL"].removeprefix("http://"))
job = {"name": "shop.old", "command": "echo done", "schedule": "R1//PT1H", "epsilon": "PT1H", "owner": "", "disabled": False}
client.add(job | {"container": {"type": "DOCKER", "image": "busybox", "network": "BRIDGE"}})
"""
# It reports its task with an address that isn't its own, and tries to pass for the executor `other`.
EXECUTOR = r"""
call() {
    ids='"framework_id":{"value":"'$MESOS_FRAMEWORK_ID'"},"executor_id":{"value":"'$1'"}'
    wget -qO- --header 'Content-Type: application/json' --post-data "{$ids,$2}" http://$MESOS_AGENT_ENDPOINT/api/v1/executor
}
call $MESOS_EXECUTOR_ID '"type":"SUBSCRIBE","subscribe":{}' >/dev/null &
status='"task_id":{"value":"'$MESOS_EXECUTOR_ID'"},"state":"TASK_RUNNING","source":"SOURCE_EXECUTOR"'
status=$status',"container_status":{"network_infos":[{"ip_addresses":[{"ip_address":"192.0.2.1"}]}]}'
until call $MESOS_EXECUTOR_ID '"type":"UPDATE","update":{"status":{'$status',"uuid":"'$(head -c 16 /dev/urandom | base64)'"}}'; do
    sleep 0.2
done
until call other '"type":"SUBSCRIBE","subscribe":{}' 2>&1 | grep 403; do sleep 0.2; done
wget -qO- http://$MESOS_AGENT_ENDPOINT/state | grep -o '"frameworks":...'
wait
"""
SCHEDULER = """
import json, os, sys, pymesos

class TwoExecutors(pymesos.Scheduler):
    tasks = json.loads(sys.argv[1])

    def resourceOffers(self, driver, offers):
        driver.launchTasks(offers[0]["id"], [it | {"agent_id": offers[0]["agent_id"]} for it in self.tasks])
        self.tasks = []

    def statusUpdate(self, driver, status):
        print(json.dumps(status), flush=True)

framework = {"name": "pool", "user": "root", "principal": "pool", "failover_timeout": 600, "checkpoint": True}
pymesos.MesosSchedulerDriver(TwoExecutors(), framework, os.environ["MESOS_MASTER"]).run()
"""
# Its reservation is the argument.
KEEPER = """
import json, os, sys, pymesos

class Keeper(pymesos.Scheduler):
    has_reserved = False

    def resourceOffers(self, driver, offers):
        for offer in offers:
            own = [it for it in offer["resources"] if it.get("role") == "shop"]
            if own:
                driver.acceptOffers(offer["id"], [{"type": "UNRESERVE", "unreserve": {"resources": own}}], {"refuse_seconds": 0})
                self.freeing = offer["agent_id"]
            elif offer["agent_id"] == getattr(self, "freeing", None):
                print("reserved and freed")
                return driver.stop()
            elif self.has_reserved:
                driver.declineOffer(offer["id"], {"refuse_seconds": 0.2})
            else:
                cpus = {"name": "cpus", "type": "SCALAR", "scalar": {"value": 0.1}, "role": "shop", "reservation": json.loads(sys.argv[1])}
                driver.acceptOffers(offer["id"], [{"type": "RESERVE", "reserve": {"resources": [cpus]}}], {"refuse_seconds": 0})
                self.has_reserved = True

pymesos.MesosSchedulerDriver(Keeper(), {"name": "keeper", "user": "root", "role": "shop"}, os.environ["MESOS_MASTER"]).run()
"""


def task_of_executor(name, **container):
    resources = [{"name": kind, "type": "SCALAR", "scalar": {"value": amount}} for kind, amount in (("cpus", 0.1), ("mem", 32))]
    image = {"type": "MESOS", "mesos": {"image": {"type": "DOCKER", "docker": {"name": "busybox"}}}}
    executor = {"executor_id": {"value": name}, "command": {"value": EXECUTOR}, "resources": resources, "container": image | container}
    return {"name": name, "task_id": {"value": name}, "resources": resources, "executor": executor}


class OldClients(WithMember):
    def set_up_team(self, options=""):
        super().set_up_team(options)
        self.tokens["shop"] = meros(self.one, "token create owner -n shop --policy admin").strip()
        self.use(self.three)

    def statuses(self):
        lines = self.laptop.log("scheduler").splitlines()
        return {it["task_id"]["value"]: it for it in (json.loads(line) for line in lines if line.startswith("{"))}

    def test_clients_without_tls_and_executors_without_tokens_work_and_pass_for_nobody_else(self):
        with self.logs_on_failure():
            self.set_up_team()
            self.check_marathon_and_chronos()
            self.check_who_may_use_the_proxy()
            self.check_executors_in_images()
            self.check_executor_on_the_host()
            self.check_reservations()
            self.lose_the_only_server_of_the_context()

    def check_marathon_and_chronos(self):
        self.member(f"proxy -- {PYTHON} {self.write('clients.py', CLIENTS)}")
        eventually(self.laptop, f"{MEROS} exec old -- true")
        eventually(self.laptop, f"{MEROS} job logs old | grep -x done")
        self.assertEqual(self.member("proxy -- sh -c 'exit 7' || echo code $?"), "code 7\n")
        header = f"-H 'Authorization: token={self.tokens['shop']}' --cacert {self.authority}"
        self.assertEqual(self.laptop.run(f"{STATUS} {header} https://{self.three.address}:{PORT}/v2/apps/shop/old"), "200")

    def check_who_may_use_the_proxy(self):
        self.laptop.start("proxy", f"{MEROS} proxy")
        eventually(self.laptop, "curl -sf localhost:8080/v2/apps/shop/old")
        for line in (f"setpriv --reuid 65534 {STATUS}", f"{STATUS} -H 'Origin: http://example.com'", f"{STATUS} -H 'Host: example.com'"):
            self.assertEqual(self.laptop.run(f"{line} localhost:8080/v2/apps"), "403", line)
        self.assertEqual(self.laptop.run("curl -s -o /dev/null -w '%{redirect_url}' localhost:5050/redirect"), "http://127.0.0.1:5050/")
        self.laptop.stop("proxy")

    def check_executors_in_images(self):
        meros(self.one, "network create back -n shop")
        tasks = [
            task_of_executor("first", network_infos=[{"name": "back"}]),
            task_of_executor("other", network_infos=[{"name": "mesos-bridge"}]),
            task_of_executor("exposed"),
        ]
        tasks[1]["executor"]["command"]["value"] = EXECUTOR.replace("call other", "call first")
        self.laptop.start("scheduler", f"{MEROS} proxy -- {PYTHON} {self.write('pool.py', SCHEDULER)} {shlex.quote(json.dumps(tasks))}")
        expected = {"first": "TASK_RUNNING", "other": "TASK_RUNNING", "exposed": "TASK_ERROR"}
        wait_for("the executors", lambda: {name: it["state"] for name, it in self.statuses().items()} == expected)
        self.assertIn("privilege host-network", self.statuses()["exposed"]["message"])
        self.assertNotIn("192.0.2.1", self.laptop.log("scheduler"))
        for name in ("first", "other"):
            self.assertIn("403 Forbidden", eventually(self.laptop, f"""{MEROS} logs {name} | grep -B9 -F '"frameworks":[]'"""))
        self.assertNotEqual(self.member("exec first -- cat /proc/self/uid_map").split()[1], "0")
        self.assertEqual(self.laptop.run(f"{STATUS} localhost:5050/state"), "403")

        status = self.statuses()["first"]
        ids = {"framework_id": {"value": self.member("framework list --quiet").split()[-1]}, "executor_id": status["executor_id"]}
        call = shlex.quote(json.dumps(ids | {"type": "SUBSCRIBE", "subscribe": {}}))
        for host in (self.one, self.two):
            self.assertEqual(host.run(f"{STATUS} -H 'Content-Type: application/json' -d {call} localhost:5051/api/v1/executor"), "401")
            self.assertEqual(host.run(f"{STATUS} localhost:5051/state"), "400")

        self.laptop.run("pkill -STOP -f '^[^ ]*python [^ ]*pool.py'")
        self.member("job run --image busybox -- true")
        eventually(self.laptop, f"{MEROS} why pool.shop | grep 'has stopped answering'")
        self.laptop.run("pkill -CONT -f '^[^ ]*python [^ ]*pool.py'")

        self.let_lead(self.one)
        kill(self.one, "master")
        eventually(self.laptop, f"{MEROS} why pool.shop | grep -E 'role shop: the framework has .* of the cluster'")
        self.laptop.stop("scheduler")
        self.member("framework remove pool.shop --yes")

    def check_executor_on_the_host(self):
        eventually(self.one, f"{MEROS} namespace update shop --allow host")
        line = f"MASTER=$MESOS_MASTER exec {PYTHON} -B {PYMESOS}/framework.py '{PYTHON} -B {PYMESOS}/executor.py'"
        self.member(f"proxy -- sh -c {shlex.quote(line)}")

    def check_reservations(self):
        script = self.write("keeper.py", KEEPER)
        self.assertIn("reserved and freed", self.member(f"proxy -- timeout 60 {PYTHON} {script} '{{}}'"))
        self.laptop.start("keeper", f"{MEROS} proxy -- {PYTHON} {script} '{json.dumps({'principal': 'legacy'})}'")
        eventually(self.laptop, f"{MEROS} why keeper | grep 'RESERVE.*legacy'")
        self.laptop.stop("keeper")

    def lose_the_only_server_of_the_context(self):
        self.member("app run --name kept --volume data:/data --stop-grace-period 0s busybox sleep 9999")
        self.let_lead(self.three)
        self.laptop.start("proxy", f"{MEROS} proxy")
        eventually(self.laptop, "curl -sf localhost:8080/v2/apps/shop/old")
        self.laptop.start("events", "sh -c 'curl -siN -H Accept:text/event-stream localhost:8080/v2/events; echo ended'")
        wait_for("the stream", lambda: "200 OK" in self.laptop.log("events"))
        self.three.switch_off()
        wait_for("its end", lambda: "ended" in self.laptop.log("events"), patience=60)
        eventually(self.laptop, "curl -sf localhost:8080/v2/apps/shop/old")
        eventually(self.laptop, "curl -sf localhost:4400/v1/scheduler/jobs")
        # The new leader has learned of this task from its agent, which has it with the grant of its volume.
        call = "curl -sf -H Content-Type:application/json -d '{\"type\": \"GET_TASKS\"}' localhost:5050/api/v1"
        self.assertNotIn("grant", eventually(self.laptop, f"{call} | grep shop_kept"))

    @unittest.skipUnless(shutil.which("dockerd"), "needs Docker")
    def test_in_docker_an_executor_needs_no_token_and_a_task_has_its_identity(self):
        with self.logs_on_failure():
            self.one.start("daemon", "dockerd --data-root /var/lib/meros/.host/docker")
            eventually(self.one, "docker info")
            self.init(self.one, f"{OPTIONS} --agent-flag containerizers=mesos,docker")
            meros(self.one, "namespace create shop")
            token = meros(self.one, "token create owner -n shop --policy admin").strip()
            member = f"env MEROS_TOKEN={token} {MEROS}"
            self.laptop, script = self.one, self.lan.folder / "pool.py"
            script.write_text(SCHEDULER)
            docker = {"type": "DOCKER", "docker": {"image": "busybox", "network": "BRIDGE"}}
            tasks = [task_of_executor("first"), task_of_executor("other")]
            for task in tasks:
                task["executor"]["container"] = docker
            tasks[1]["executor"]["command"]["value"] = EXECUTOR.replace("call other", "call first")
            self.one.start("scheduler", f"{member} proxy -- {PYTHON} {script} {shlex.quote(json.dumps(tasks))}")
            wait_for("the executors", lambda: [it["state"] for it in self.statuses().values()] == ["TASK_RUNNING"] * 2)
            self.assertEqual(len(self.one.run("docker ps --quiet").split()), 2)
            for name in ("first", "other"):
                eventually(self.one, f"{member} logs {name} | grep '403 Forbidden'")

            self.one.run(f"{member} identity create ci --policy viewer; {member} app run --name idle --task-identity ci busybox sleep 999")
            self.assertEqual(len(self.one.run("docker ps --quiet").split()), 3)
            own = json.loads(self.one.run(f"{member} exec idle -- cat /run/meros/context.json"))["token"]
            self.assertIn("shop/ci", self.one.run(f"MEROS_TOKEN={own} {MEROS} auth whoami"))

    @long_test
    def test_toil_runs_the_merge_sort_of_its_documentation(self):
        with self.logs_on_failure():
            self.set_up_team("--allow host")
            python, lines = Path(os.environ["MEROS_TEST_TOIL"]), [f"{number * 7919 % 1000:03}" for number in range(1000)]
            workflow = shutil.copy(next(python.parents[1].glob("lib/*/site-packages/toil/test/sort/sort.py")), self.folder)
            unsorted = self.write("unsorted", "\n".join(lines) + "\n")
            options = "--batchSystem mesos --mesosEndpoint localhost:5050 --defaultMemory 600M --defaultDisk 10M"
            files = f"file:{self.folder}/store --fileToSort {unsorted} --outputFile sorted --N 2000"
            # With the variable, Toil names its executor by its path.
            self.member(f"proxy -- env TOIL_CHECK_ENV=True {python} {workflow} {files} {options}")
            self.assertEqual((self.folder / "sorted").read_text().split(), sorted(lines))
            self.assertGreaterEqual(meros(self.one, "task list --all").count("TASK_FINISHED"), 3)
