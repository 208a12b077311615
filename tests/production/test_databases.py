"""The databases of examples/ on three agents. A client on the server's host writes all the time, and no acknowledged write is lost."""

from __future__ import annotations

import contextlib
import json
import sys
from pathlib import Path

from cluster import IMAGES, MEROS, ROOT, SETUP, join_tokens, long_test, wait_for, wait_until_ready
from test_setup import Hosts, eventually, meros

CLIENT = Path(__file__).with_name("database_client.py")
VARIABLES = "PATRONI_IMAGE=patroni ETCD_IMAGE=etcd ZOOKEEPER_IMAGE=zookeeper POSTGRES_PASSWORD=secret"
PATIENCE = 240


class Databases(Hosts):
    last_error = ""

    # tests/services has a quick test of etcd through kills and an update, and test_volumes one of PostgreSQL.
    @long_test
    def test_postgres_with_patroni_and_etcd(self):
        self.run_through_faults("postgres", "db", change="PATRONI_LOG_LEVEL=WARNING")

    @long_test
    def test_zookeeper(self):
        self.run_through_faults("zookeeper", "zk", change="ZOOKEEPER_HEAP=200m")

    @long_test
    def test_etcd(self):
        self.run_through_faults("etcd", "etcd", change="ETCD_SNAPSHOT_COUNT=50000")

    @long_test
    def test_a_lost_member_of_etcd_is_replaced(self) -> None:
        # The steps are those of docs/reference/apps.md.
        self.project, self.service, self.app = "etcd", "etcd", "/etcd/etcd"
        with self.logs_on_failure(), self.output_on_failure():
            self.set_up()
            self.recover()
            before, lost = self.ids(), self.members()[2]["host"]
            next(it for it in self.agents if it.address == lost).switch_off()
            meros(self.one, f"agent remove {lost} --yes")
            self.writes_go_on()

            def etcdctl(line: str) -> str:
                return eventually(self.one, f"{MEROS} exec etcd/etcd/0 -- etcdctl {line}")

            member = next(it for it in etcdctl("member list").splitlines() if " etcd-2," in it)
            etcdctl(f"member remove {member.split(',')[0]}")
            etcdctl("member add etcd-2 --peer-urls http://etcd-2:2380")
            meros(self.one, "app remove etcd/etcd --yes")
            meros(self.one, "volume remove etcd_data-2 --yes")
            self.up("ETCD_CLUSTER_STATE=existing")
            self.recover(replaced=before)

    def run_through_faults(self, project, service, change):
        self.project, self.service, self.app = project, service, f"/{project}/{service}"
        with self.logs_on_failure(), self.output_on_failure():
            self.set_up()
            self.recover()

            _, host, task = self.leader()
            host.switch_off()
            self.writes_go_on()
            host.switch_on()
            self.recover(replaced={task})

            number, host, task = self.leader()
            host.cut_off()
            self.writes_go_on()
            self.assertEqual(self.members()[number]["id"], task, "the number runs twice")
            host.reconnect()
            self.recover()
            # It answers before its next health check has passed.
            wait_for("the same task of the member that was unhealthy for a while", lambda: task in self.ids(), PATIENCE)

            before = self.ids()
            self.up(change)
            self.recover(replaced=before)

            meros(self.one, f"app scale {self.app}=2 --monitor 0s")
            self.writes_go_on()
            meros(self.one, f"app scale {self.app}=3 --no-wait")
            self.recover()

            # No member is left from which the others could copy what their volumes lack.
            before = self.ids()
            for host in self.agents:
                host.switch_off()
            for host in self.agents:
                host.switch_on()
            self.recover(replaced=before)

            # Only the server's host has no member yet.
            number, host, task = self.leader()
            meros(self.one, f"agent drain {host.address} --move-volumes")
            self.recover(replaced={task})
            self.assertEqual(self.members()[number]["host"], self.one.address)

    def set_up(self):
        one, self.agents = self.one, [self.two, self.three, self.lan.add("host-4", 4)]
        one.start(SETUP, f"{MEROS} init --foreground {IMAGES}")
        token, _ = join_tokens(wait_until_ready(one))
        for host in self.agents:
            host.enable(SETUP, f"{MEROS} join {token} --foreground {IMAGES}")
        for host in self.agents:
            wait_until_ready(host)
        # The only master must outlast all faults, so its host gets no member at first.
        meros(one, f"agent deactivate {one.address}")
        self.up()
        wait_for("three healthy members", lambda: len(self.ids()) == 3, PATIENCE)
        meros(one, f"agent reactivate {one.address}")
        meros(one, f"config create client {CLIENT}")
        options = f"--network {self.project}_default --constraint node.hostname=={one.address} --env PGPASSWORD=secret"
        options += " --config source=client,target=/client.py --memory 256m --monitor 0s"
        meros(one, f"app run --name client {options} patroni python3 /client.py {self.project} write")

    def up(self, change=""):
        self.one.run(f"{VARIABLES} {change} {MEROS} compose -f {ROOT}/examples/{self.project}.yaml up --no-wait")

    def members(self):
        tasks = json.loads(meros(self.one, f"app show {self.app} --json"))["tasks"]
        return {it["number"]: it for it in tasks}

    def ids(self):
        """Those of the healthy members."""
        running = (it for it in self.members().values() if it["state"] == "TASK_RUNNING")
        return {it["id"] for it in running if any(check["alive"] for check in it.get("healthCheckResults", []))}

    def ask(self, command):
        """The output of a command in the client's container, or nothing if it fails."""
        try:
            return meros(self.one, f"exec client -- {command}").strip()
        except AssertionError as error:
            self.last_error = error
            return ""

    def leader(self):
        name = wait_for("a leader", lambda: self.ask(f"python3 /client.py {self.project} leader"), PATIENCE)
        task = self.members()[int(name[-1])]
        return task["number"], next(it for it in self.agents if it.address == task["host"]), task["id"]

    def writes_go_on(self):
        def count():
            return int(self.ask("sh -c 'wc -l </tmp/written'") or 0)

        before = wait_for("a write", count, PATIENCE)
        wait_for("further writes", lambda: count() > before + 10, PATIENCE)

    def recover(self, replaced=frozenset()):
        """Waits for three healthy members that aren't among `replaced`, and each has all acknowledged writes."""
        wait_for("three healthy members", lambda: len(self.ids() - replaced) == 3, PATIENCE)
        # It would refuse the next change.
        wait_for("the end of the deployment", lambda: json.loads(meros(self.one, "deployment list --json")) == [], PATIENCE)
        self.writes_go_on()
        for number in range(3):
            lost = f"python3 /client.py {self.project} lost {self.service}-{number}"
            wait_for(f"all writes in number {number}", lambda lost=lost: self.ask(lost) == "lost:", PATIENCE)

    @contextlib.contextmanager
    def output_on_failure(self):
        try:
            yield
        except BaseException:
            print(self.last_error, file=sys.stderr)
            for line in (f"why {self.app}", f"logs --tail 30 {self.app}", "logs --tail 10 client"):
                print(self.one.run(f"timeout 30 {MEROS} {line} 2>&1 || :"), file=sys.stderr)
            raise
