"""`meros upgrade` under constant requests, with --foreground. tests/packages runs it under systemd."""

from __future__ import annotations

import hashlib
import http.client
import json
import re
import shutil
import ssl
import time
from concurrent.futures import ThreadPoolExecutor

from cluster import IMAGES, MEROS, PORT, SETUP, join_tokens, kill, long_test, wait_for, wait_until_ready
from hosts import shell
from load import Client
from test_setup import Hosts, eventually, meros, tasks

ROLES = ["master", "agent", "marathon", "batch", "gateway"]
PUBLISHED = 8000
RESTART_WAIT = 5
# It says that it is Meros, and then runs the real one for all roles but one.
FAULTY = r"""
#include <string.h>
#include <unistd.h>
int main(int count, char **words) { return strcmp(words[1], ROLE) ? execv(REAL, words) : 3; }
"""


def program(host):
    return host.folder / "meros"


def outdated(host):
    """The roles that have no process of the installed program."""
    children = host.run(f"""
        for pid in $(cat /proc/$(cat /run/{SETUP}.pid)/task/*/children); do
            [ ! /proc/$pid/exe -ef {program(host)} ] || tr '\\0' '\\n' </proc/$pid/cmdline | tail -n 1
        done""")
    roles = host.run("cd /etc/meros/cluster; ls *.env").replace(".env", "")
    return set(roles.split()) - set(children.split())


def digest_of(data):
    return f"sha256={hashlib.sha256(data).hexdigest()}"


def steps(output):
    return re.findall(r"restarting (\w+) on 10\.0\.0\.(\d+)", output)


class UnderLoad(Hosts):
    def setUp(self):
        super().setUp()
        self.folder = self.lan.folder
        self.first, self.second = self.folder / "first", self.folder / "second"
        shell(f"strip -o {self.first} {MEROS}; cp {self.first} {self.second}; echo another build >>{self.second}")
        self.clients = []

    def set_up(self, binary, servers, agents, options=None):
        """`options` has further ones for some hosts."""

        def start(host, line):
            shutil.copy(binary, program(host))
            host.enable(SETUP, f"{program(host)} {line} --foreground {(options or {}).get(host, IMAGES)}")

        start(servers[0], "init")
        for_agents, for_servers = join_tokens(wait_until_ready(servers[0]))
        for host in servers[1:] + agents:
            start(host, f"join {for_servers if host in servers else for_agents}")
        self.hosts = servers + agents
        for host in self.hosts:
            wait_until_ready(host)

    def start_load(self, gateways, agents):
        """Requests to an app through gateways and a published port, and commands."""
        meros(self.one, f"app run --name web --replicas 2 --monitor 0s --domain web.test -p {PUBLISHED}:80 nginx")
        self.tasks = tasks(self.one, "web"), self.workers()
        ports = [(host, 80) for host in gateways] + [(host, PUBLISHED) for host in agents]

        def visit(number):
            host, port = ports[number % len(ports)]
            connection = http.client.HTTPConnection(host.address, port, timeout=10)
            try:
                connection.request("GET", "/", headers={"Host": "web.test"})
                page = connection.getresponse().read()
            except (OSError, http.client.HTTPException) as error:
                raise OSError(f"{host}:{port}: {error!r}") from None
            finally:
                connection.close()
            assert b"Welcome to nginx!" in page, (host, port, page)

        def list_apps(_):
            began = time.monotonic()
            try:
                meros(self.one, "app list")
            except AssertionError as error:
                # A slow machine needs longer to go back from a faulty master than commands wait for a restart.
                if "connection refused" not in str(error) or time.monotonic() - began < RESTART_WAIT:
                    raise
                meros(self.one, "app list")

        warming = Client(20, visit)
        warming.wait_until_served("the app", 1)
        warming.stop()
        self.clients = [Client(20, visit), Client(1, list_apps)]
        for client in self.clients:
            self.addCleanup(client.stop)

    def workers(self):
        return [host.run("grep -lsa '^nginx: master' /proc/[0-9]*/cmdline || :") for host in self.hosts if host.is_reachable]

    def assert_undisturbed(self):
        self.assertEqual((tasks(self.one, "web"), self.workers()), self.tasks)
        self.assertEqual("".join(self.tasks[1]).count("cmdline"), 2)
        for client in self.clients:
            client.stop()
            self.assertGreater(len(client.attempts), 5)
            self.assertFalse({it.failure[-200:] for it in client.failures(0)})

    def line(self, options):
        return f"upgrade --backup-dir {self.folder} {options}"

    def upgrade(self, options):
        return meros(self.one, f"{self.line(options)} 2>&1")

    def assert_all_run(self, binary):
        for host in self.hosts:
            shell(f"cmp {binary} {program(host)}")
            self.assertEqual(outdated(host), set(), host)

    def faulty(self, role):
        file = self.folder / f"without-{role}"
        file.with_suffix(".c").write_text(FAULTY)
        shell(f"""cc -DROLE='"{role}"' -DREAL='"{self.first}"' -o {file} {file}.c""")
        return file


class Upgrades(UnderLoad):
    def order(self, method, query, body=b"", token=None, length=None):
        """The status and the text with which the second host's agent answers."""
        agent = next(it["id"] for it in json.loads(meros(self.one, "agents --json")) if it["hostname"] == self.two.address)
        tls = ssl.create_default_context(cadata=self.one.run("cat /etc/meros/cluster/authority.pem"))
        connection = http.client.HTTPSConnection(self.one.address, PORT, timeout=30, context=tls)
        self.addCleanup(connection.close)
        token = token or self.one.run("cat /etc/meros/cluster/admin.token").strip()
        headers = {"Content-Type": "application/vnd.meros.package", "Content-Length": length or len(body)}
        connection.request(method, f"/agent/{agent}/sessions/upgrade?{query}", body, headers | {"Authorization": f"Bearer {token}"})
        answer = connection.getresponse()
        return f"{answer.status} {answer.read().decode()}"

    def refuse_what_must_not_be_installed(self):
        one, data = self.one, self.first.read_bytes()
        digest = digest_of(b"data")
        meros(one, "namespace create shop")
        for name, options in (("member", "--namespace shop --policy admin"), ("viewer", "--policy cluster-viewer")):
            token = meros(one, f"token create {name} {options}").strip()
            self.assertRegex(self.order("PUT", digest, b"data", token), "^403 ")
            with self.assertRaisesRegex(AssertionError, "Not authorized"):
                one.run(f"MEROS_TOKEN={token} {MEROS} {self.line(f'--package {self.second}')}")
        self.assertRegex(self.order("PUT", digest, b"date"), "^409 .*another SHA-256")
        self.assertRegex(self.order("PUT", digest, b"data"), "^409 .*neither a whole binary")
        self.assertRegex(self.order("PUT", digest, b"data", length=1 << 30), "^413 ")
        self.assertRegex(self.order("POST", f"role=agent&{digest}"), "^409 .*doesn't have this package")
        self.assertRegex(self.order("POST", "role=master"), "^409 .*no such role")
        small = self.faulty("none").read_bytes()
        # The machine of an ELF file is at byte 18, and no Linux runs number 1.
        for contents, why in ((data[: 1 << 20], "neither a whole binary"), (small[:18] + b"\1\0" + small[20:], "doesn't run here")):
            (self.folder / "bad").write_bytes(contents)
            self.assert_refused(one, self.line(f"--package {self.folder}/bad"), f"{why}.*no host has installed it")
        self.assert_all_run(self.first)
        self.assertEqual(list(self.folder.glob("*/meros.*")) + list(self.folder.glob("*.backup")), [])

    def fail_with_a_master_and_an_agent(self):
        one, two = self.one, self.two
        failing = self.line(f"--package {self.faulty('master')}")
        self.assert_refused(one, failing, "the master can't start.*previous program back, and the master works again")
        shell(f"cmp {self.first} {program(one)}")
        self.assertEqual(outdated(two), set())
        self.assertEqual(len(list(self.folder.glob("*.backup"))), 1)
        # The command would begin with the master.
        data = self.faulty("agent").read_bytes()
        self.assertRegex(self.order("PUT", digest_of(data), data), "^200 ")
        self.assertRegex(self.order("POST", f"role=agent&{digest_of(data)}"), "^200 ")
        wait_for("the agent's return", lambda: re.search('"busy":false.*the agent works again', self.order("GET", "")))
        shell(f"cmp {self.first} {program(two)}")

    def test_a_single_server_and_an_agent_go_through_a_failure_and_an_interruption(self):
        one, two = self.one, self.two
        with self.logs_on_failure():
            self.set_up(self.first, [one], [two], {one: f"{IMAGES} --agent-flag audit-log=/run/audit.log"})
            self.start_load([one], [one, two])
            self.refuse_what_must_not_be_installed()
            self.assertEqual(steps(self.upgrade("")), [])

            self.fail_with_a_master_and_an_agent()

            one.start("upgrade", f"{MEROS} {self.line(f'--package {self.second}')}")
            wait_for("the third step", lambda: "[3/6]" in one.log("upgrade"))
            one.stop("upgrade", "KILL")
            self.assertEqual(steps(one.log("upgrade"))[:2], [("master", "1"), ("agent", "2")])
            self.assertGreaterEqual(outdated(one), {"marathon", "batch", "gateway"})
            eventually(one, f"{MEROS} upgrade --status | grep 'gateway .* run the installed program'")
            resumed = steps(self.upgrade(f"--package {self.second}"))
            self.assertEqual([it for it in resumed if it != ("agent", "1")], [(role, "1") for role in ROLES[2:]])
            self.assert_all_run(self.second)
            shell(f"cmp {self.first} {program(two)}.previous")
            self.assertEqual(steps(self.upgrade(f"--package {self.second}")), [])
            self.assertRegex(one.run("cat /run/audit.log"), f"role=master[^ ]*{digest_of(self.second.read_bytes())}")
            self.assert_undisturbed()

            # As if the command had ended before the second host.
            shell(f"cp {self.first} {program(two)}.new && mv {program(two)}.new {program(two)}")
            self.assertRegex(self.order("PUT", digest_of(data := self.second.read_bytes()), data), "^200 ")
            self.assert_refused(one, self.line(""), f"interrupted before {two.address}")
            self.restart_the_master_before_marathon_returns()

    def restart_the_master_before_marathon_returns(self):
        """Commands wait for an election only if the answer has this code."""
        one, folder = self.one, "/etc/meros/cluster"
        marathon = one.children(SETUP)["marathon"]
        one.run(f"kill -STOP {marathon}")
        kill(one, "master")
        request = f'curl -si --cacert {folder}/authority.pem -H "Authorization: Bearer $(cat {folder}/admin.token)"'
        answer = eventually(one, f"{request} https://{one.address}:{PORT}/v2/apps | grep -B 20 'No framework named'")
        self.assertIn("meros-error: no-leader", answer)
        one.run(f"kill -CONT {marathon}")
        self.assertEqual(tasks(one, "web"), self.tasks[0])

    @long_test
    def test_three_servers_take_two_commands_at_once_and_go_back_after_a_failure(self):
        one, two, three, four = self.one, self.two, self.three, self.lan.add("host-4", 4)
        with self.logs_on_failure():
            self.set_up(self.first, [one, two, three], [four])
            self.start_load([one, two, three], self.hosts)
            leader = re.search(r"10\.0\.0\.(\d):5050 +leader", meros(one, "masters"))[1]
            with ThreadPoolExecutor() as pool:
                outputs = list(pool.map(self.upgrade, [f"--package {self.second}"] * 2))
            order = max(map(steps, outputs), key=len)
            self.assertEqual([role for role, _ in order], [role for role in ROLES for _ in range(4 if role == "agent" else 3)])
            self.assertEqual(order[2], ("master", leader))
            self.assert_all_run(self.second)
            self.assertEqual([host.log(SETUP).count("agent started") for host in self.hosts], [2] * 4)

            # The operator installs a program. A Marathon and a gateway have settings that they refuse.
            for host in self.hosts:
                shell(f"cp {self.first} {program(host)}.new; mv {program(host)}.new {program(host)}")
            one.run("echo MEROS_LEADER_TIMEOUT=never >>/etc/meros/marathon.env")
            two.run("echo MEROS_DRAIN_TIMEOUT_SECONDS=never >>/etc/meros/gateway.env")
            for _ in range(2):
                self.assert_refused(one, self.line(""), "10.0.0.1: Marathon can't start")
                self.assertEqual([outdated(host) - {"marathon"} for host in self.hosts], [{"batch", "gateway"}] * 3 + [set()])
            one.run("sed -i /never/d /etc/meros/marathon.env")
            self.assert_refused(one, self.line(""), "10.0.0.2: the gateway can't start")
            two.run("sed -i /never/d /etc/meros/gateway.env")
            self.upgrade(f"--package {self.second}")
            self.assert_all_run(self.second)
            self.assert_undisturbed()

    @long_test
    def test_an_absent_agent_and_a_server_without_one_are_named(self):
        one, two, three = self.one, self.two, self.three
        with self.logs_on_failure():
            self.set_up(self.first, [one, two], [three], {two: "--no-agent"})
            three.switch_off()
            eventually(one, f"! {MEROS} agents | grep '{three.address} .* active'")
            package = f"--package {self.second}"
            self.assert_refused(one, self.line(package), f"{three.address} is .*--force")
            shell(f"cmp {self.first} {program(one)}")
            self.assertRegex(self.upgrade(f"{package} --force"), f"(?s){two.address} .* wasn't restarted.*{three.address} is left out")
            two.run(f"{program(two)} upgrade-host {package}")
            three.switch_on()
            wait_until_ready(three, 2)
            self.assertEqual(steps(self.upgrade(package)), [("agent", "3")])
            self.assert_all_run(self.second)

    def test_a_host_that_was_set_up_by_hand_is_named(self):
        one = self.one
        with self.logs_on_failure():
            shutil.copy(self.first, program(one))
            one.start("master", f"{program(one)} master --allow-anonymous")
            one.start("agent", f"{program(one)} agent --allow-anonymous --master {one.address}:{PORT} --containerizers mesos")
            eventually(one, f"{MEROS} agents | grep active")
            self.assert_refused(one, self.line(f"--package {self.second}"), "it was set up by hand")
            self.assert_refused(one, f"upgrade-host --package {self.second}", "hasn't set this host up")
            shell(f"cmp {self.first} {program(one)}")
