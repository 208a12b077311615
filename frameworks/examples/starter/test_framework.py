"""Runs the framework on a real master and real agents."""

import sys
import unittest
from pathlib import Path

from meros.testing import Cluster, wait_for


class Workers(unittest.TestCase):
    def test_they_outlast_crashes_and_leave_a_lost_agent(self) -> None:
        with Cluster(agents=1) as cluster:
            framework = cluster.start(sys.executable, str(Path(__file__).with_name("framework.py")))
            wait_for("two workers", lambda: len(cluster.running("worker")) == 2)
            workers = cluster.running("worker")

            framework.kill()
            cluster.master.kill()
            cluster.master.start()
            earlier = len(framework.output())
            framework.start()
            wait_for("the new process to know both", lambda: all(it in framework.output()[earlier:] for it in workers))
            self.assertEqual(cluster.running("worker"), workers)

            cluster.add_agent()
            cluster.agents[0].kill()
            wait_for("their replacements", lambda: list(cluster.running("worker").values()) == ["agent-1"] * 2)
