"""The suites of tests/conformance, through `meros proxy` on clusters made by `meros init`."""

from __future__ import annotations

import os
import shlex
import sys
from pathlib import Path

from cluster import MEROS, ROOT, SETUP, long_test, wait_until_ready
from hosts import shell
from test_hosts import OPTIONS, WithDatabase
from test_setup import meros

CONFORMANCE = ROOT / "tests/conformance"
PYTHON = f"{os.environ['MEROS_TEST_OLD_CLIENTS']} -B"
NODE_PATH = os.environ.get("MEROS_TEST_NODE_PATH")
NODE = f"env NODE_PATH={NODE_PATH} {NODE_PATH}/../node/bin/node"
EXECUTOR = shlex.quote(f"{PYTHON} {CONFORMANCE}/pymesos/executor.py")
AGENT_FLAGS = "--agent-flag attributes=rack:a --agent-flag 'resources=cpus:4;mem:2048;disk:4096'"


def program(suite):
    built = [it for it in Path(MEROS).parent.glob(f"build/meros/*/out/{suite}-*") if not it.suffix]
    return max(built, key=lambda it: it.stat().st_mtime)


def python_of(suite):
    return f"{shell(f'{CONFORMANCE}/{suite}/run --python').strip()} -B"


@long_test
class Conformance(WithDatabase):
    def run_client(self, line, host=None):
        host, shared = host or self.one, self.lan.folder / "shared"
        shared.mkdir(exist_ok=True)
        shared.chmod(0o777)
        self.lan.folder.chmod(0o755)
        control = f"CLUSTER={shared} SUPERVISOR=$(cat /run/{SETUP}.pid) CLUSTER_CONTROL={CONFORMANCE}/control-init"
        script = f"umask 0; {control} MEROS={MEROS} TASK_IP=0.0.0.0 MASTER=$MESOS_MASTER timeout 600 {line} >&2"
        meros(host, f"proxy --agent {host.address} -- sh -c {shlex.quote(script)}")

    def test_client_libraries_outlast_crashes_of_master_and_agent(self):
        with self.logs_on_failure():
            self.init(self.one)
            self.run_client(f"{PYTHON} {CONFORMANCE}/pymesos/restarts.py {EXECUTOR}")
            self.run_client(f"{PYTHON} {CONFORMANCE}/avmesos/framework.py")
            self.run_client(f"{NODE} {CONFORMANCE}/mesos-framework/framework.js {EXECUTOR}")

    def test_the_tools_for_marathon_chronos_metronome_and_metrics_work(self):
        with self.logs_on_failure():
            # The tests' Python may be in root's home.
            self.init(self.one, f"{OPTIONS} --batch-flag mesos-user=root")
            self.run_client(f"{python_of('operators/pypi')} {CONFORMANCE}/operators/pypi/metrics.py $MESOS_MASTER $MESOS_AGENT")
            self.run_client(f"{python_of('marathon-tools')} {CONFORMANCE}/marathon-tools/tools.py")
            self.run_client(f"{python_of('batch')} {CONFORMANCE}/batch/clients.py")

    def test_an_operator_gets_through_the_day_with_curl(self):
        with self.logs_on_failure():
            for_agents, _ = self.init(self.one)
            self.two.enable(SETUP, f"{MEROS} join {for_agents} {OPTIONS}")
            wait_until_ready(self.two)
            self.run_client(f"{CONFORMANCE}/operators/day {MEROS}")

    def test_the_rules_of_the_scheduler_and_executor_apis_hold(self):
        with self.logs_on_failure():
            self.init(self.one)
            self.run_client(f"{program('conformance')} --test-threads 1")

    def test_the_rules_of_the_operator_apis_hold(self):
        listed = shell(f"{program('operators')} --list --format terse").splitlines()
        rules = [it.removesuffix(": test") for it in listed if os.environ.get("MEROS_TEST_RULE", "") in it]
        self.assertTrue(rules)
        # Orders change a cluster, so each rule gets a new one.
        for number, rule in enumerate(rules, start=10):
            with self.subTest(rule):
                host = self.lan.add(f"host-{number}", number)
                try:
                    self.init(host, f"{OPTIONS} --no-gateway {AGENT_FLAGS}")
                    self.remove_frameworks(host)
                    self.run_client(f"{program('operators')} --exact {rule}", host)
                except AssertionError:
                    print(*(it[-3000:] for it in host.logs().values()), file=sys.stderr)
                    raise
                finally:
                    host.switch_off()

    def remove_frameworks(self, host):
        for name in ("marathon", "batch"):
            # The supervisor starts it again, but it doesn't find the master any more.
            host.run(f"echo MEROS_MASTER=https://127.0.0.1:1 >>/etc/meros/cluster/{name}.env")
            host.run(f"pkill -KILL --parent $(cat /run/{SETUP}.pid) --full ' {name}$'")
            meros(host, f"framework remove {name} --yes")
