"""`meros upgrade` from and to release 0.3.0, whose binary MEROS_OLD names. `tests/suite upgrade` runs it."""

from __future__ import annotations

import os
import re

from cluster import MEROS
from test_setup import eventually, meros
from test_upgrade import UnderLoad, program, steps

OLD = os.environ["MEROS_OLD"]


class FromRelease(UnderLoad):
    def test_each_host_takes_one_command_and_goes_back_until_the_upgrade_is_finalized(self):
        one, two, three, four = self.one, self.two, self.three, self.lan.add("host-4", 4)
        with self.logs_on_failure():
            self.set_up(OLD, [one, two, three], [four])
            self.start_load([one, two, three], self.hosts)
            self.follow_instructions()
            self.assertIn("not finalized", self.upgrade(f"--package {self.first}"))

            self.assertEqual(steps(self.upgrade(f"--package {program(one)}.previous"))[0][0], "gateway")
            self.assert_all_run(OLD)

            self.follow_instructions()
            eventually(one, f"{MEROS} upgrade --finalize")
            self.assert_refused(one, self.line(f"--package {OLD}"), "is finalized")
            self.assert_refused(one, f"upgrade-host --package {OLD}", "is finalized")
            self.assert_all_run(self.first)
            self.assert_undisturbed()

    def follow_instructions(self):
        told = meros(self.one, f"{self.line(f'--package {self.first}')} 2>&1 && exit 1 || :")
        commands = re.findall(r"(\S+) \(0\.3\.0\): sudo (.*)", told)
        self.assertEqual((len(commands), commands[-1][0]), (4, self.hosts[-1].address), told)
        for address, command in commands:
            next(it for it in self.hosts if it.address == address).run(f"cd {self.folder}; {command}")
        self.assert_all_run(self.first)
