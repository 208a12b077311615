"""One team exceeds its limits and fills a host, while the other team's Redis on that host takes writes.

Each filler stops by itself, and fills only the host's own disk and cgroups.
"""

from __future__ import annotations

import json
import re
import time
from types import SimpleNamespace

from cluster import IMAGES, MEROS, SETUP, Json, join_tokens, long_test, wait_for, wait_until_ready
from hosts import Host
from load import REDIS, REDIS_PORT, RedisWriter, database
from test_setup import Hosts, eventually, meros, tasks

MEMORY_BYTES, PROCESSES = 640 << 20, 800
PATIENCE = 120
UNLIMITED = {"resourceLimits": {"mem": "unlimited"}}


def repeat(count: int, step: str) -> str:
    return f"for n in $(seq {count}); do {step}\nsleep 0.2; done; exec sleep 600"


def fill_disk(folder: str, steps: int, mib: int) -> str:
    return repeat(steps, f"fallocate -l {mib << 20} {folder}/$MESOS_TASK_ID-$n")


def hold_memory(mib: int) -> str:
    return f"dd if=/dev/zero bs={mib}M count=1 | sleep 600 &"


class Quotas(Hosts):
    def test_one_team_fills_its_disk_memory_and_process_table_and_the_others_redis_loses_no_write(self) -> None:
        with self.logs_on_failure():
            self.set_up_teams([self.two])
            self.deploy(database(REDIS, REDIS_PORT), self.two)
            redis = wait_for("Redis", lambda: tasks(self.one, REDIS), PATIENCE)
            writer = RedisWriter(SimpleNamespace(agents=[self.two]), REDIS_PORT, rate=10)
            self.addCleanup(writer.stop)
            writer.wait_until_served("Redis", seconds=0.5)
            began = time.monotonic()

            self.fill_the_host()

            writer.stop()
            # A busy machine can make a client give up. A Redis that refuses, or has ended, fails otherwise.
            self.assertEqual([it for it in writer.failures(began) if "Timeout" not in it.failure], [])
            self.assertGreater(writer.check_acknowledged(), 20)
            self.assertEqual(tasks(self.one, REDIS), redis)
            self.assert_causes_are_named()

    @long_test
    def test_limits_hold_for_tasks_and_volumes_and_quotas_across_hosts(self) -> None:
        with self.logs_on_failure():
            self.set_up_teams([self.two, self.three])
            self.exceed_limits()

    def set_up_teams(self, agents: list[Host]) -> None:
        one = self.one
        self.two.limit(MEMORY_BYTES, PROCESSES)
        one.start(SETUP, f"{MEROS} init --foreground --no-agent --no-gateway --no-networks --master-flag usage-interval=500ms")
        token = join_tokens(wait_until_ready(one))[0]
        flags = "--no-networks --agent-flag userns-remap=200000 --agent-flag container-disk-watch-interval=1secs"
        for host in agents:
            host.start(SETUP, f"{MEROS} join {token} --foreground {IMAGES} {flags}")
        self.tokens = {}
        teams = {"shop": f"--ports {REDIS_PORT}", "blog": "", "wiki": "--quota 'disk:100m;mem:256m'"}
        for team, options in teams.items():
            meros(one, f"namespace create {team} {options}")
            self.tokens[team] = meros(one, f"token create ci -n {team} --policy deployer").strip()
        self.assertIn("are enforced", self.member("shop", "quota enforce"))
        self.assertRaisesRegex(AssertionError, "Not authorized", self.member, "blog", "quota enforce off")
        for host in agents:
            wait_until_ready(host)
            eventually(host, "ls /var/lib/meros/agent/enforces-quotas-v1")

    def exceed_limits(self) -> None:
        self.member("blog", "volume create small --size 30m -n blog")
        self.start("/blog/layer", fill_disk("/tmp", 10, 4), self.two, disk=10)
        self.start("/blog/volume", fill_disk("/data", 20, 4), self.two, volume="small", backoffSeconds=1)
        # Neither host alone is above the quota.
        self.start("/wiki/files", fill_disk("/tmp", 1, 70), self.three)
        self.start("/wiki/cache", f"{hold_memory(152)} wait", self.three, volume="cache", **UNLIMITED)
        self.wait_for_failure("/blog/layer", r"Task blog_layer\S+ was evicted: it used \d+ MiB of disk, .* its limit is 10 MiB")
        self.wait_for_failure("/blog/volume", "must not grow.* the volume small grew to .* its limit is 30 MiB")
        self.assertRegex(eventually(self.one, f"{MEROS} volume ls | grep '^small .*/30'"), r" [3-8]\d\.\d/30")
        eventually(self.one, f"{MEROS} top wiki_files | grep -E ' 70[.][0-9]$'")
        self.member("blog", "app remove /blog/volume")
        clean_up = "job run --name blog.clean --image busybox -v small:/data -- sh -c 'rm -v /data/*'"
        self.assertIn("blog_volume", self.member("blog", clean_up))

        self.assertIn("its quota is 100 MiB", self.fail_to_import("wiki", self.three, 120))
        self.start("/wiki/grows", fill_disk("/tmp", 15, 4), self.two)
        self.start("/wiki/bursts", f"{hold_memory(128)} wait", self.two, **UNLIMITED)
        survivors = [tasks(self.one, app) for app in ("/wiki/files", "/wiki/cache")]
        self.wait_for_failure("/wiki/grows", "the namespace wiki used .* of disk, and its quota is 100 MiB")
        self.wait_for_failure("/wiki/bursts", "the namespace wiki uses .* of memory, and its quota is 256 MiB")
        self.assertEqual([tasks(self.one, app) for app in ("/wiki/files", "/wiki/cache")], survivors)
        self.assertTrue(all(survivors))

    def fill_the_host(self) -> None:
        # Each filler takes most at once, but not the reserve. Then it is slow enough for a busy machine.
        self.start("/blog/memory", hold_memory(400) + repeat(60, hold_memory(3)), self.two, **UNLIMITED)
        self.wait_for_failure("/blog/memory", "evicted: the host had only .* of memory left")

        self.start("/blog/processes", repeat(6, "for m in $(seq 25); do sleep 600 & done"), self.two, instances=3, mem=64)
        self.wait_for_failure("/blog/processes", f"evicted: its namespace had .* of the host's {PROCESSES} processes")
        limits = self.two.run("find /sys/fs/cgroup/ -path '*/meros/*' -name pids.max -exec cat {} + || :").split()
        self.assertEqual(set(limits) - {"max"}, {str(PROCESSES // 4)})
        scores = [self.two.run(f"cat /proc/{pid}/oom_score_adj") for pid in (self.two.children(SETUP)["agent"], "$(pidof -s redis-server)")]
        self.assertLess(int(scores[0]), int(scores[1]))
        self.member("blog", "app remove /blog/processes")

        files = "cd /tmp; seq 56000 | xargs touch; " + repeat(60, "seq ${n}00001 ${n}00150 | xargs touch")
        self.start("/blog/files", files, self.two, mem=128)
        self.wait_for_failure("/blog/files", "evicted: its file system grew by .* files while the host's disk had only")
        most = "fallocate -l $(($(df -k /data | awk 'END { print $4 }') * 1024 - 120000000)) /data/most; "
        self.start("/blog/disk", most + fill_disk("/data", 56, 2), self.two, volume="big", backoffSeconds=1)
        self.wait_for_failure("/blog/disk", "must not grow.* the volume big grew by .* while the host's disk had only")
        self.assertRegex(eventually(self.one, f"{MEROS} volume ls | grep -E '^big .* [0-9]{{3}}[.]'"), "blog")
        self.assertIn("kept for running tasks", self.fail_to_import("blog", self.two, 200))

    def fail_to_import(self, team: str, host: Host, mib: int) -> str:
        """Returns the refusal. The file is a hole only at the sender."""
        pack = f"cd {self.one.folder}; truncate -s {mib}M zeros; (tar c zeros || :)"
        command = f"{MEROS} volume import dump - -n {team} --agent {host.address}"
        return self.one.run(f"{pack} | (! MEROS_TOKEN={self.tokens[team]} {command} 2>&1)")

    def assert_causes_are_named(self) -> None:
        status = eventually(self.one, f"{MEROS} status -o wide | grep ' usage ' | grep -C99 'volume big is its largest'")
        for app in ("disk", "files", "memory", "processes"):
            self.assertRegex(status, f"/blog/{app} +usage +evicted")
        self.assertNotIn("redis", status)
        self.assertIn("/blog/disk (evicted)", meros(self.one, f"why {REDIS}"))
        for_shop = self.member("shop", f"why {REDIS}") + self.member("shop", "status || :") + self.member("shop", "volume ls")
        self.assertIn("another namespace has nearly exhausted", for_shop)
        self.assertNotRegex(for_shop, "blog|wiki")
        self.assertIn("only warns", meros(self.one, "quota enforce off"))
        eventually(self.two, "[ ! -e /var/lib/meros/agent/enforces-quotas-v1 ]")

    def member(self, team: str, line: str) -> str:
        return self.one.run(f"MEROS_TOKEN={self.tokens[team]} {MEROS} {line}")

    def start(self, app: str, command: str, host: Host, volume: str = "", **fields: Json) -> None:
        """Starts an app that isn't restarted during the test, unless `fields` say so."""
        volumes = [{"containerPath": "/data", "mode": "RW", "external": {"name": volume, "provider": "meros"}}] if volume else []
        container = {"docker": {"image": "busybox"}, "volumes": volumes}
        usual = {"cpus": 0.1, "mem": 16, "backoffSeconds": 600, "maxLaunchDelaySeconds": 600, "taskKillGracePeriodSeconds": 0}
        self.deploy({"id": app, "cmd": command, "container": container} | usual | fields, host)

    def deploy(self, app: dict[str, Json], host: Host) -> None:
        (host.folder / "app.json").write_text(json.dumps(app | {"constraints": [["hostname", "CLUSTER", host.address]]}))
        self.member(app["id"].split("/")[1], f"app deploy {host.folder}/app.json --no-wait")

    def wait_for_failure(self, app: str, pattern: str) -> None:
        messages = [""]

        def has_failed() -> bool:
            failure = json.loads(meros(self.one, f"app show {app} --json")).get("lastTaskFailure") or {}
            messages.append(failure.get("message", ""))
            return re.search(pattern, messages[-1]) is not None

        try:
            wait_for(f"the failure of {app}", has_failed, PATIENCE)
        except AssertionError as error:
            raise AssertionError(f"{error}: {set(messages)}\n{meros(self.one, f'why {app}')}") from None
