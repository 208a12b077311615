"""A year in an hour: random commands, faults and changes of hosts under load. tests/README.md has the variables.

The cluster begins with the release in MEROS_OLD, is upgraded while a client writes, and gets a full history. After each
step it must serve again, with nothing lost, and nothing may need attention. The folder `year` has the steps.
"""

from __future__ import annotations

import os
import shutil
import sys
import tempfile
import time
import unittest
from collections import Counter
from pathlib import Path

from cluster import MEROS
from hosts import Lan
from year import changes, errand, events, faults
from year.aging import age
from year.footprint import Footprints
from year.restore import lose_all_servers_and_restore
from year.upgraded import UpgradedCluster
from year.witness import Witness
from year.world import World

# With the defaults, sandboxes and output would reach their bounds only after the run.
AGENT_FLAGS = "--agent-flag gc-max-sandboxes=100 --agent-flag container-log-max-size=1MB"
DISK_BYTES = 3 << 30
SECONDS = int(os.environ.get("MEROS_SOAK_SECS", "3600"))
RATE = float(os.environ.get("MEROS_SOAK_RATE", "1"))
# Growth can only be judged once the store's history is full.
IS_AGED = os.environ.get("MEROS_SOAK_AGE") != "0"
# These restart spared hosts too, whose growth is judged by the last two thirds.
EARLY_STEPS = (events.upgrade, events.lose_most_servers_for_good, lose_all_servers_and_restore)


def name_of(step):
    return step.stem if isinstance(step, Path) else step.__name__


class Soak(unittest.TestCase):
    def test_nothing_is_lost_somebody_is_told_and_nothing_grows(self):
        footprints = self.begin()
        try:
            self.prepare()
            start = time.monotonic()
            for step in self.draw(start):
                print(f"{time.monotonic() - start:5.0f} s: {name_of(step)}", end="", flush=True, file=sys.stderr)
                self.take(step)
                for host in self.world.spared:
                    footprints.sample(host)
            self.witness.check_ends()
        except BaseException:
            self.world.cluster.print_logs()
            print("== the steps", self.world.journal.read_text(), sep="\n", file=sys.stderr)
            raise
        finally:
            print(footprints.table(), file=sys.stderr)
        print(f"{self.world.cluster.days_ahead} days, {self.witness.outages_seen} outages of 30 s", file=sys.stderr)
        if IS_AGED:
            self.assertEqual(footprints.growing(), [])

    def begin(self):
        folder = Path(tempfile.mkdtemp(prefix="meros-soak-"))
        if not os.environ.get("MEROS_KEEP"):
            self.addCleanup(shutil.rmtree, folder)
        lan = Lan(folder, DISK_BYTES)
        self.addCleanup(lan.close)
        seed = int(os.environ.get("MEROS_SOAK_SEED", time.time()))
        print(f"\nMEROS_SOAK_SEED={seed}", file=sys.stderr)
        cluster = UpgradedCluster(lan, Path(os.environ.get("MEROS_OLD", MEROS)).resolve(), AGENT_FLAGS)
        self.world = World(lan, cluster, seed)
        self.world.journal.touch()
        self.addCleanup(self.world.stop)
        return Footprints()

    def prepare(self):
        self.world.upgrade()
        if IS_AGED:
            age(self.world.cluster)
        self.world.deploy()
        for client in self.world.clients:
            client.rate *= RATE
        self.world.check_recovery()
        self.witness = Witness(self.world)
        self.addCleanup(self.witness.stop)

    def draw(self, start):
        """Each round has all steps once. The faults come twice, since they meet another errand each time."""
        steps = [*faults.ALL, *faults.ALL, *changes.ALL, *events.ALL, lose_all_servers_and_restore, *errand.ALL]
        if wanted := os.environ.get("MEROS_SOAK_STEPS"):
            yield from ({name_of(it): it for it in steps}[name] for name in wanted.split(","))
            return
        while True:
            for step in self.world.random.sample(steps, len(steps)):
                passed = time.monotonic() - start
                if passed > SECONDS:
                    return
                if step not in EARLY_STEPS or not IS_AGED or passed < SECONDS / 3:
                    yield step

    def take(self, step):
        world, began, running = self.world, time.monotonic(), None
        world.note(f"\n# {name_of(step)}")
        if step in errand.ALL:
            running = errand.Errand(world, step, self.witness.url, is_disturbed=False)
        else:
            if step in faults.ALL:
                script = world.random.choice([it for it in errand.ALL if errand.bears_faults(it)])
                print(f" during {script.stem}", end="", flush=True, file=sys.stderr)
                running = errand.Errand(world, script, self.witness.url, is_disturbed=True)
                world.sleep(world.random.randrange(8))
            step(world)
        if running:
            running.finish()
            world.cluster.wait_until_whole()
            running.clean_up()
        print(f"; kept: {world.check_recovery()}", file=sys.stderr)
        self.print_failures(began)
        self.witness.check()
        world.harmed.clear()
        world.load.remove_apps()

    def print_failures(self, since):
        for name, client in self.world.load.clients.items():
            if failures := client.failures(since):
                first, last = (pick(it.began for it in failures) - since for pick in (min, max))
                causes = Counter(it.failure[:60] for it in failures).most_common(3)
                print(f"         {name} failed from {first:.1f} to {last:.1f} s: {causes}", file=sys.stderr)
