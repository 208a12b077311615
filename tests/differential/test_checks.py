"""Health checks in containers, and the choice of an agent that can run a task, with both runtimes."""

from __future__ import annotations

import unittest

from cluster import RUNTIMES, Cluster, Json, busybox, until

LABEL = "MEROS_IMAGE_HEALTHCHECK"
SECOND = 10**9


def command(value: str, **fields: Json) -> Json:
    check = {"protocol": "COMMAND", "command": {"value": value, **fields}, "maxConsecutiveFailures": 0}
    return [{**check, "delaySeconds": 0, "gracePeriodSeconds": 0, "intervalSeconds": 1, "timeoutSeconds": 120}]


class BothRuntimes(unittest.TestCase):
    @classmethod
    def setUpClass(cls) -> None:
        cls.cluster = cluster = cls.enterClassContext(Cluster())
        cluster.start()
        layer, sleep = busybox(without="sh"), {"Cmd": ["sleep", "600"]}
        cls.plain = cluster.image("plain", layer, sleep)
        check = {
            "Test": ["CMD", "test", "-e", "/tmp/well"],
            "Interval": 3600 * SECOND,
            "Timeout": 120 * SECOND,
            "StartPeriod": 3600 * SECOND,
        }
        cls.checked = cluster.image("checked", layer, {**sleep, "Healthcheck": check})
        check = {"Test": ["CMD-SHELL", "echo >>/tmp/starts; sleep 777; true"], "Interval": 3600 * SECOND}
        cls.slow = cluster.image("slow", busybox(), {**sleep, "Healthcheck": check})

    def deploy(self, name: str, image: str, **fields: Json) -> list[str]:
        apps = [self.cluster.deploy(name, runtime, image, [], **fields) for runtime in RUNTIMES]
        for app in apps:
            self.addCleanup(self.cluster.call, "DELETE", f"/v2/apps/{app}?force=true")
        return apps

    def result(self, app: str) -> Json:
        return until(f"a result for {app}", lambda: self.cluster.task(app)["healthCheckResults"][0])

    def test_a_check_needs_no_shell_and_one_that_cannot_start_says_why(self) -> None:
        direct = self.deploy("direct", self.plain, healthChecks=command("test 'a b' = \"a b\"", shell=False))
        through_shell = self.deploy("shell", self.plain, healthChecks=command("true"))
        for app in direct:
            self.assertTrue(self.result(app)["alive"], self.result(app))
            self.assertIs(self.cluster.app(app)["healthChecks"][0]["command"]["shell"], False)
        for app in through_shell:
            self.assertRegex(self.result(app)["lastFailureCause"], "could not be started: .*/bin/sh.*o such file")
            self.assertIn("/bin/sh", self.cluster.cli("app", "why", app).stdout)

    def test_a_failing_check_is_quoted(self) -> None:
        for app in self.deploy("quoted", self.plain, healthChecks=command("cat /no-such-file", shell=False)):
            self.assertRegex(self.result(app)["lastFailureCause"], "exited with status 1: cat: .*/no-such-file")

    def test_a_deployment_waits_for_the_images_check_which_outlasts_the_agent_and_kills(self) -> None:
        cluster = self.cluster
        apps = self.deploy("checked", self.checked, labels={LABEL: "interval=200ms,retries=2"})
        unasked = self.deploy("unasked", self.checked) + self.deploy("without", self.plain, labels={LABEL: "true"})
        for app in unasked:
            until(f"the deployment of {app}", lambda app=app: cluster.task(app) and not cluster.app(app)["deployments"])
            self.assertNotIn("healthPending", cluster.task(app))
        for app in apps:
            self.assertTrue(cluster.task(app)["healthPending"])
            self.assertTrue(cluster.app(app)["deployments"])
            self.assertIn("not healthy yet by the image's HEALTHCHECK", cluster.cli("app", "why", app).stdout)
            self.assertEqual(cluster.exec(app, "touch", "/tmp/well").returncode, 0)
        for app, runtime in zip(apps, RUNTIMES, strict=True):
            until(f"the deployment of {app}", lambda app=app: not cluster.app(app)["deployments"])
            self.assertEqual(cluster.app(app)["tasksHealthy"], 1)
            cluster.restart_agent(runtime)
        for app in apps:
            # Without the file, the task may be killed before the command's answer.
            def failure(app: str = app) -> Json:
                found = cluster.app(app)
                for task in found["tasks"]:
                    cluster.cli("exec", task["id"], "--", "rm", "/tmp/well")
                return found["lastTaskFailure"]

            self.assertIn("It was unhealthy: the command exited with status 1", until(f"the end of {app}", failure)["message"])

    def test_checks_that_time_out_leave_no_processes(self) -> None:
        for app in self.deploy("slow", self.slow, labels={LABEL: "interval=100ms,timeout=1500ms,kill=false"}):
            until("four checks", lambda app=app: len(self.cluster.exec(app, "cat", "/tmp/starts").stdout) >= 4)
            self.assertIn("took longer", self.result(app)["lastFailureCause"])

            # One may be running, and a kill may have met a process that was just being started.
            def are_gone(app: str = app) -> bool:
                processes = self.cluster.exec(app, "ps", "-o", "pid,comm").stdout
                return "ps" in processes and processes.count("sleep") <= 3

            until("the end of earlier checks", are_gone)

    def test_a_task_goes_to_an_agent_that_can_run_it_or_says_why_there_is_none(self) -> None:
        cluster = self.cluster
        agents = {it["id"]: it["attributes"]["runtime"] for it in cluster.call("GET", "/slaves", port=5050)["slaves"]}
        # Instances would be spread over both.
        app = cluster.deploy("docker-only", None, self.plain, ["runtime=runc"], instances=2)
        nowhere = cluster.deploy("typo", None, self.plain, ["hostnme=a"])
        until("both instances", lambda: cluster.task(app) and cluster.app(app)["tasksRunning"] == 2)
        self.assertEqual({agents[task["slaveId"]] for task in cluster.app(app)["tasks"]}, {"docker"})
        until("the reason", lambda: "2 agents can't run it: the option 'hostnme'" in cluster.cli("app", "why", nowhere).stdout)
        self.assertNotIn("lastTaskFailure", cluster.app(nowhere))


class RestrictedAgents(unittest.TestCase):
    def test_no_task_is_launched_where_an_agent_lacks_or_forbids_what_it_needs(self) -> None:
        with Cluster() as cluster:
            cluster.start("--no-cgroups --docker-forbid capabilities --container-networks blue")
            image = cluster.image("plain", busybox(), {"Cmd": ["sleep", "600"]})
            agents = {it["id"]: it["attributes"]["runtime"] for it in cluster.call("GET", "/slaves", port=5050)["slaves"]}
            # Instances would be spread over both.
            for name, option, runtime in [("pids", "pids-limit=50", "docker"), ("cap", "cap-add=KILL", "built-in")]:
                app = cluster.deploy(name, None, image, [option], instances=2)
                until("both instances", lambda app=app: cluster.task(app) and cluster.app(app)["tasksRunning"] == 2)
                self.assertEqual({agents[task["slaveId"]] for task in cluster.app(app)["tasks"]}, {runtime})

            run = ("app", "run", "--name", "red", "--network", "red", "--cap-add", "KILL", image)
            refused = cluster.cli(*run)
            self.assertIn("no agent can run /red", refused.stderr)
            for reason in ["the agent has --docker-forbid capabilities", "the network 'red' isn't in the agent's"]:
                self.assertIn(reason, cluster.cli("app", "why", "red").stdout)
            self.assertNotIn("lastTaskFailure", cluster.app("red"))

            rights = cluster.deploy("rights", "built-in", image, ["user=0"], user="nobody")
            until("the reason", lambda: "only tasks of root can have the option user" in cluster.cli("app", "why", rights).stdout)
            self.assertNotIn("lastTaskFailure", cluster.app(rights))
