"""`meros upgrade` from and to the previous release, whose binary MEROS_OLD names. `tests/suite upgrade` runs it."""

from __future__ import annotations

import os

from cluster import MEROS
from test_setup import eventually
from test_upgrade import UnderLoad, program, steps

OLD = os.environ["MEROS_OLD"]


class FromRelease(UnderLoad):
    def test_one_command_upgrades_all_hosts_and_goes_back_until_the_upgrade_is_finalized(self):
        one, two, three, four = self.one, self.two, self.three, self.lan.add("host-4", 4)
        with self.logs_on_failure():
            self.set_up(OLD, [one, two, three], [four])
            self.start_load([one, two, three], self.hosts)
            has_new_formats = "not finalized" in self.upgrade(f"--package {self.first}")
            self.assert_all_run(self.first)

            self.assertEqual(steps(self.upgrade(f"--package {program(one)}.previous"))[0][0], "gateway")
            self.assert_all_run(OLD)

            self.upgrade(f"--package {self.first}")
            eventually(one, f"{MEROS} upgrade --finalize")
            if has_new_formats:
                self.assert_refused(one, self.line(f"--package {OLD}"), "is finalized")
                self.assert_refused(one, f"upgrade-host --package {OLD}", "is finalized")
            self.assert_all_run(self.first)
            self.assert_undisturbed()
