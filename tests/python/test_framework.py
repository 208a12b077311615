"""The level without offers, on a real master and real agents."""

import queue
import subprocess
import sys
import tempfile
import threading
import time
import unittest
from collections import Counter
from importlib.metadata import version
from os import environ, geteuid
from pathlib import Path

from meros import Check, Context, Framework, Task
from meros.testing import Cluster, wait_for

SLEEP = "exec sleep 999"
KEEPS_ONE = """
import sys, meros
framework = meros.Framework("one")
framework.want("sleeper", meros.Task("exec sleep 999", mem=32))
framework.on_change(lambda change: print(change.task_id, change.state))
framework.run()
"""


class WithCluster(unittest.TestCase):
    def setUp(self):
        self.cluster = self.enterContext(Cluster(agents=2))
        self.changes = []

    def start(self, **options):
        framework = Framework("test", self.cluster.context, **options)
        framework.on_change(self.changes.append)
        thread = threading.Thread(target=framework.run)
        thread.start()
        self.addCleanup(thread.join)
        self.addCleanup(framework.finish)
        wait_for("the framework", lambda: "test" in self.cluster.meros("framework", "list"))
        return framework

    def ends(self, group):
        return [it for it in self.changes if it.group == group and it.has_ended]

    def wait_for_places(self, name, expected):
        wait_for(f"{name} on {expected}", lambda: Counter(self.cluster.running(name).values()) == expected)


class Placement(WithCluster):
    def test_a_pool_follows_its_count_its_constraints_and_a_drain_and_says_what_waits(self):
        framework, task = self.start(), Task(SLEEP, mem=32, constraints=["hostname:UNIQUE"])
        framework.call_soon(lambda: framework.want("spread", task, 3))
        self.wait_for_places("spread", {"agent-0": 1, "agent-1": 1})
        wait_for("the demand", lambda: "spread" in self.cluster.meros("why", "test"))
        self.cluster.add_agent("rack:r1")
        self.wait_for_places("spread", {"agent-0": 1, "agent-1": 1, "agent-2": 1})

        framework.call_soon(lambda: framework.want("packed", Task(SLEEP, mem=32, constraints=["rack:LIKE:r."]), 5))
        self.wait_for_places("packed", {"agent-2": 5})
        before = self.cluster.running("packed")
        framework.call_soon(lambda: framework.want("packed", Task(SLEEP, mem=32), 2))
        self.wait_for_places("packed", {"agent-2": 2})
        self.assertLess(self.cluster.running("packed").keys(), before.keys())

        self.cluster.meros("agent", "drain", "agent-2")
        wait_for("the move", lambda: len(found := self.cluster.running("packed")) == 2 and "agent-2" not in found.values())
        self.wait_for_places("spread", {"agent-0": 1, "agent-1": 1})

    def test_more_tasks_than_fit_run_once_each_and_failures_back_off(self):
        framework, output = self.start(), self.cluster.folder / "ran"
        output.touch()
        output.chmod(0o666)
        keys = [str(number) for number in range(150)]
        for key in keys:
            framework.call_soon(lambda key=key: framework.run_once("part", key, Task(f"echo {key} >>{output}", mem=32)))
        framework.call_soon(lambda: framework.run_once("large", "a", Task("true", cpus=99)))
        wait_for("all ends", lambda: len(self.ends("part")) == len(keys), timeout=240)
        self.assertEqual({(it.key, it.state) for it in self.ends("part")}, {(key, "finished") for key in keys})
        self.assertEqual(sorted(output.read_text().split()), sorted(keys))
        wait_for("the demand", lambda: "large" in self.cluster.meros("why", "test"))
        framework.call_soon(lambda: framework.cancel("large", "a"))
        wait_for("its withdrawal", lambda: "large" not in self.cluster.meros("why", "test"))

        began = time.monotonic()
        framework.call_soon(lambda: framework.want("broken", Task("exit 3", mem=32)))
        wait_for("three failures", lambda: len(self.ends("broken")) >= 3)
        self.assertGreater(time.monotonic() - began, 1 + 2)
        self.assertIn("status 3", self.ends("broken")[0].message)

    def test_a_gang_waits_as_a_whole_and_ends_with_its_first_failure(self):
        framework, rank = self.start(), Task(f'[ "$RANK/$WORLD_SIZE" = 2/3 ] && exit 3; {SLEEP}', mem=32)
        framework.call_soon(lambda: framework.run_gang("ring", rank, 3, spread=True))
        wait_for("the reason", lambda: "have room for 2" in self.cluster.meros("why", "test"))
        self.assertEqual(self.changes, [])
        self.cluster.add_agent("rack:r1")
        for attempt in (1, 2):
            wait_for("all ends", lambda attempt=attempt: len(self.ends("ring")) == 3 * attempt)
            ends = {it.key: it.state for it in self.ends("ring")[-3:]}
            self.assertEqual(ends, {"rank-0": "killed", "rank-1": "killed", "rank-2": "failed"})
            framework.call_soon(lambda: framework.run_gang("ring", rank, 3, spread=True))

    def test_a_task_gets_its_secrets_and_an_unhealthy_one_is_replaced(self):
        self.cluster.meros("secret", "create", "word", "--from-literal", "planted")
        framework = self.start(durable=False)
        reader = Task(["sh", "-c", 'test "$WORD $PLAIN" = "planted a b"'], mem=32, env={"PLAIN": "a b"}, secrets={"WORD": "word"})
        framework.call_soon(lambda: framework.run_once("reader", "a", reader))
        self.assertEqual([it.state for it in wait_for("its end", lambda: self.ends("reader"))], ["finished"])
        check = Check("false", interval=0.2, grace=0, failures=1)
        framework.call_soon(lambda: framework.want("sick", Task(SLEEP, mem=32, check=check)))
        wait_for("a replacement", lambda: len(self.ends("sick")) >= 2)

    @unittest.skipUnless(geteuid() == 0, "needs root")
    def test_tasks_go_to_their_volume(self):
        framework, user = self.start(), Task("echo >>data/runs", mem=32, volumes={"data": "cache"})
        for number in range(1, 9):
            framework.call_soon(lambda number=number: framework.run_once("user", str(number), user))
            wait_for("its end", lambda number=number: len(self.ends("user")) == number)
            self.assertEqual(self.ends("user")[-1].state, "finished")

    def test_an_end_comes_again_if_the_listener_fails(self):
        framework, attempts = self.start(), queue.Queue()

        def fail_once(change):
            if change.has_ended:
                attempts.put(change.state)
                assert attempts.qsize() > 1

        framework.on_change(fail_once)
        with self.assertLogs("meros", "ERROR"):
            framework.call_soon(lambda: framework.run_once("once", "a", Task("true", mem=32)))
            wait_for("a second attempt", lambda: attempts.qsize() == 2)
        self.assertEqual(len({it.task_id for it in self.changes}), 1)


class Processes(WithCluster):
    def test_a_paused_leader_is_replaced_and_launches_nothing_afterwards(self):
        first = self.cluster.start(sys.executable, "-c", KEEPS_ONE)
        (task,) = wait_for("the task", lambda: self.cluster.running("sleeper"))
        second = self.cluster.start(sys.executable, "-c", KEEPS_ONE)
        first.pause()
        wait_for("the second process to lead", lambda: f"{task} running" in second.output())
        first.resume()
        self.assertEqual(first.child.wait(60), 1)
        self.assertEqual(list(self.cluster.running("sleeper")), [task])

        self.cluster.meros("framework", "remove", "one", "--yes")
        self.assertEqual(second.child.wait(60), 1)
        second.start()
        wait_for("a new framework", lambda: self.cluster.running("sleeper").keys() - {task})
        second.child.terminate()
        self.assertEqual(second.child.wait(60), 0)
        self.assertEqual(len(self.cluster.running("sleeper")), 1)

    def test_a_leader_whose_handler_hangs_is_replaced(self):
        hang = "import time; framework.hang_after = 1; framework.on_change(lambda _: time.sleep(999))\nframework.run()"
        self.cluster.start(sys.executable, "-c", KEEPS_ONE.replace("framework.run()", hang))
        wait_for("its launch", lambda: "sleeper" in self.cluster.meros("task", "list"))
        second = self.cluster.start(sys.executable, "-c", KEEPS_ONE)
        wait_for("the second process to lead", lambda: " running" in second.output())


class Arguments(unittest.TestCase):
    def test_what_masters_would_not_parse_is_refused_by_name(self):
        wrong = {"command": ["sleep", 5], "user": 1000, "stop_grace": "5s", "check": "true", "cpus": "1", "mem": None, "env": ["A=b"]}
        wrong |= {"networks": "back", "labels": {"a": "\udc80"}, "disk": float("nan")}
        for name, value in wrong.items():
            with self.assertRaisesRegex(TypeError, f"^{name} must be"):
                Task(**{"command": "true", name: value})
        with self.assertRaisesRegex(TypeError, "must be a Task"):
            Framework("test", Context()).want("a", "true")


class Project(unittest.TestCase):
    def test_a_new_project_passes_its_own_test_without_the_installed_package(self):
        folder, meros = Path(self.enterContext(tempfile.TemporaryDirectory()), "my-pool"), environ["MEROS_BINARY"]
        subprocess.run([meros, "framework", "init", "--python", folder], check=True, capture_output=True)
        package = Path(__file__).parents[2] / "frameworks/python/meros"
        self.assertEqual({it.name for it in (folder / "meros").iterdir()}, {it.name for it in package.iterdir() if it.is_file()})
        subprocess.run([Path(sys.executable).resolve(), "-m", "unittest"], cwd=folder, check=True)
        again = subprocess.run([meros, "framework", "init", "--python", folder], check=False, capture_output=True, text=True)
        self.assertIn("isn't empty", again.stderr)
        self.assertIn(version("meros"), subprocess.check_output([meros, "--version"], text=True))
