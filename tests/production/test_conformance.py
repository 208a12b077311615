"""The scheduler API's rules and client libraries of tests/conformance, through `meros proxy` on a cluster made by `meros init`."""

from __future__ import annotations

import os
import shlex
from pathlib import Path

from cluster import MEROS, ROOT, SETUP, long_test
from test_hosts import WithDatabase
from test_setup import meros

CONFORMANCE = ROOT / "tests/conformance"
PYTHON = f"{os.environ['MEROS_TEST_OLD_CLIENTS']} -B"
NODE = f"env NODE_PATH={os.environ.get('MEROS_TEST_NODE_PATH')} node"
EXECUTOR = shlex.quote(f"{PYTHON} {CONFORMANCE}/pymesos/executor.py")
ONLY_WHEN_OPEN = [
    # They call as an executor from outside its container.
    "executor_calls::",
    "executor_events::",
    # Their reservations name no principal, which a framework with a credential has to.
    "operations::",
    # It expects the master's port to be the one that it has asked, which is the proxy's.
    "a_new_framework_gets_its_id_and_a_heartbeat_at_once",
    # It expects a refusal of another principal, which a token's takes the place of.
    "an_invalid_framework_update_is_refused_and_changes_nothing",
]


@long_test
class Conformance(WithDatabase):
    def run_client(self, line):
        shared = self.lan.folder / "shared"
        shared.mkdir(exist_ok=True)
        shared.chmod(0o777)
        self.lan.folder.chmod(0o755)
        control = f"CLUSTER={shared} SUPERVISOR=$(cat /run/{SETUP}.pid) CLUSTER_CONTROL={CONFORMANCE}/control-init"
        meros(self.one, f"proxy -- sh -c {shlex.quote(f'{control} MASTER=$MESOS_MASTER timeout 600 {line} >&2')}")

    def test_client_libraries_outlast_crashes_of_master_and_agent(self):
        with self.logs_on_failure():
            self.init(self.one)
            self.run_client(f"{PYTHON} {CONFORMANCE}/pymesos/restarts.py {EXECUTOR}")
            self.run_client(f"{PYTHON} {CONFORMANCE}/avmesos/framework.py")
            self.run_client(f"{NODE} {CONFORMANCE}/mesos-framework/framework.js {EXECUTOR}")

    def test_the_rules_of_the_scheduler_api_hold(self):
        programs = [it for it in Path(MEROS).parent.glob("deps/conformance-*") if not it.suffix]
        with self.logs_on_failure():
            self.init(self.one)
            newest = max(programs, key=lambda it: it.stat().st_mtime)
            self.run_client(f"{newest} --test-threads 1 {' '.join(f'--skip {it}' for it in ONLY_WHEN_OPEN)}")
