"""The paths to a member on three hosts of `meros init`: what a capture between the hosts shows, and who gets in.

The first host has the gateway and Marathon, and no member. The last has a Docker daemon if `dockerd` is installed.
"""

from __future__ import annotations

import json
import os
import shutil
import subprocess
from collections.abc import Callable

from cluster import MEROS, SETUP, join_tokens, wait_for, wait_until_ready
from hosts import Host, shell
from test_setup import Hosts, eventually, meros, tasks

IMAGES = os.environ["MEROS_TEST_IMAGES"]
OPTIONS = f"--foreground --agent-flag docker-registry={IMAGES}"
SECRET = "TOPSECRET"
CURL = "curl --noproxy '*' --silent --show-error --fail --max-time 20"
CLOSE_WAIT = "/proc/sys/net/netfilter/nf_conntrack_tcp_timeout_close_wait"
# Clients outside the cluster are at this address, and their own requests are in clear.
BETWEEN_HOSTS = "ip and not host 10.0.0.100 and not portrange 5050-5059"


def app(name: str, host: Host, **keys: object) -> dict:
    """It answers every request for /SECRET with that word."""
    return {
        "id": name,
        "cpus": 0.1,
        "mem": 64,
        "cmd": f"echo {SECRET} >/tmp/{SECRET}; exec httpd -f -h /tmp",
        "taskKillGracePeriodSeconds": 0,
        "constraints": [["hostname", "IS", host.address]],
        "container": {"type": "DOCKER", "docker": {"image": "busybox"}},
        "networks": [{"mode": "container/bridge"}],
        **keys,
    }


def member(name: str, host: Host, labels: dict[str, str], **keys: object) -> dict:
    """Marathon checks its health and readiness, at its host port."""
    definition = app(name, host, networks=[{"mode": "container", "name": "default"}], **keys)
    definition["container"]["portMappings"] = [{"containerPort": 80, "hostPort": 0, "name": "http", "labels": labels}]
    check = {"path": f"/{SECRET}", "intervalSeconds": 2, "timeoutSeconds": 1}
    # One late answer would withdraw the only instance, and WireGuard repeats a handshake only after 5 s.
    patient = check | {"intervalSeconds": 11, "timeoutSeconds": 10}
    definition["healthChecks"] = [{"protocol": "HTTP", "delaySeconds": 1, "maxConsecutiveFailures": 0, **patient}]
    definition["readinessChecks"] = [{"portName": "http", **check}]
    return definition


class Traffic(Hosts):
    def test_members_are_reached_through_the_tunnel_and_only_by_those_who_may(self) -> None:
        with self.logs_on_failure():
            self.set_up_cluster(init="--no-tasks")
            self.assertNotIn(SECRET, self.capture(self.deploy_and_request))
            self.assert_private_ports_are_closed()
            self.assert_gateway_keeps_its_ports()
            meros(self.one, "app run --name everywhere --mode global --monitor 0s busybox sleep 600")
            self.assertCountEqual(tasks(self.one, "/everywhere").values(), [self.two.address, self.three.address])
            self.assertIn("2 of 2", meros(self.one, "job run --every-agent -- true 2>&1"))
            with self.assertRaisesRegex(AssertionError, "has no resources"):
                meros(self.one, f"volume import a /dev/null --agent {self.one.address}")
            self.assertEqual(self.two.run(f"cat {CLOSE_WAIT}"), "3600\n")
            self.one.run(f"kill -STOP {self.one.children(SETUP)['master']}")
            self.assertNotIn(SECRET, self.capture(self.request))

    def set_up_cluster(self, init: str = "") -> None:
        if shutil.which("dockerd"):
            self.three.start("daemon", "dockerd --data-root /var/lib/meros/.host/docker")
            eventually(self.three, f"docker load --input {IMAGES}/busybox.tar")
        self.one.start(SETUP, f"{MEROS} init {OPTIONS} {init}")
        token, _ = join_tokens(wait_until_ready(self.one))
        for host in (self.two, self.three):
            host.start(SETUP, f"{MEROS} join {token} {OPTIONS}")
        for host in (self.two, self.three):
            wait_until_ready(host)
        meros(self.one, "namespace create tenant --allow cached-images --ports 443")

    def capture(self, act: Callable[[], None]) -> str:
        """The packets between hosts. A last request in clear shows that the capture works and is complete."""
        path = self.lan.folder / "capture"
        line = f"tcpdump -Z root -l -n -A --immediate-mode -i lan {BETWEEN_HOSTS}"
        with path.open("w") as file, subprocess.Popen(line.split(), stdout=file, stderr=subprocess.STDOUT) as tcpdump:
            try:
                wait_for("the capture", lambda: "listening on" in path.read_text())
                act()
                self.two.run(f"echo LAST >/dev/udp/{self.one.address}/9")
                wait_for("the last packet", lambda: "LAST" in path.read_text())
            finally:
                tcpdump.terminate()
        return path.read_text()

    def deploy(self, *definitions: dict) -> None:
        path = self.lan.folder / "apps.json"
        path.write_text(json.dumps(definitions))
        meros(self.one, f"app deploy {path}")

    def deploy_and_request(self) -> None:
        two, three, private = self.two, self.three, {"MEROS_PRIVATE": "true"}
        self.deploy(member("/public", two, {"MEROS_PUBLISH": "8088", "MEROS_PUBLISH_LOCAL": "80"}))
        eventually(self.one, f"{CURL} http://127.0.0.1/{SECRET}")
        self.deploy(
            member("/two", two, {**private, "VIP_0": "/two:80"}, routes=[{"domains": ["two.test"]}]),
            member("/three", three, {**private, "VIP_0": "/three:80"}, routes=[{"domains": ["three.test"]}]),
            app("/tenant/two", two, role="tenant"),
            app("/tenant/three", three, role="tenant"),
        )
        self.request()
        for url in ("three", "three.marathon.l4lb.thisdcos.directory"):
            eventually(self.one, f"{MEROS} exec /two -- wget -qO- http://{url}/{SECRET}")

    def request(self, loopback: bool = True) -> None:
        """An agent itself serves the ports on loopback, so they close while it restarts."""
        for domain in ("two.test", "three.test"):
            self.assertIn(SECRET, shell(f"{CURL} -H 'Host: {domain}' http://{self.one.address}/{SECRET}"))
        for host in (self.one, self.three):
            self.assertIn(SECRET, shell(f"{CURL} http://{host.address}:8088/{SECRET}"))
            if loopback:
                self.assertIn(SECRET, host.run(f"{CURL} http://127.0.0.1/{SECRET}"))

    def host_port(self, name: str) -> str:
        task = json.loads(meros(self.one, f"app show {name} --json"))["tasks"][0]
        return f"{task['host']}:{task['ports'][0]}"

    def assert_private_ports_are_closed(self) -> None:
        private = [self.host_port("/two"), self.host_port("/three")]
        public = [self.host_port("/public"), f"{self.one.address}:8088"]
        # All at once, since those that are refused wait.
        fetch = f"timeout 5 wget -qO /dev/null http://$it/{SECRET} && echo $it"
        script = f"for it in {' '.join(private + public)}; do {fetch} & done; wait"
        for client, expected in (("/tenant/two", public), ("/tenant/three", public), ("/public", private + public)):
            self.assertCountEqual(meros(self.one, f"exec {client} -- sh -c '{script}'").split(), expected, client)

    def assert_gateway_keeps_its_ports(self) -> None:
        """An app had port 80 on loopback before the gateway, and now one asks for port 443."""
        self.assertIn(SECRET, self.one.run(f"{CURL} http://127.0.0.1/{SECRET}"))
        for name, role, domains in (
            ("/tool", {}, "three.test, two.test"),
            ("/tenant/tool", {"role": "tenant"}, "the domains of other namespaces"),
        ):
            with self.assertRaisesRegex(AssertionError, f"can't publish port 443: gateways serve {domains} on it"):
                self.deploy(member(name, self.two, {"MEROS_PUBLISH": "443"}, **role))
        self.deploy(member("/tool", self.two, {"MEROS_PUBLISH_LOCAL": "443"}))
        eventually(self.three, f"{CURL} http://127.0.0.1:443/{SECRET}")
        shell(f"exec 3<>/dev/tcp/{self.one.address}/443")
        (gateway,) = json.loads(meros(self.one, "gateway ls --json"))
        self.assertEqual((gateway["state"], gateway["problems"]), ("active", []))

    def test_a_server_without_an_agent_is_reported_until_it_has_the_tunnel(self) -> None:
        def request() -> None:
            self.assertIn(SECRET, eventually(self.one, f"{CURL} -H 'Host: two.test' http://{self.one.address}/{SECRET}"))

        with self.logs_on_failure():
            self.one.start(SETUP, f"{MEROS} init --foreground --no-agent")
            self.two.start(SETUP, f"{MEROS} join {join_tokens(wait_until_ready(self.one))[0]} {OPTIONS}")
            wait_until_ready(self.two)
            self.deploy(member("/two", self.two, {"MEROS_PRIVATE": "true"}, routes=[{"domains": ["two.test"]}]))
            self.assertIn(SECRET, self.capture(request))
            self.assertRegex(meros(self.one, "status"), f"{self.one.address} +gateway +unencrypted")
            meros(self.one, "init --no-tasks")
            eventually(self.one, f"nft list set ip meros_network relayed_ports | grep -F {self.two.address}")
            eventually(self.one, f"{MEROS} status | grep 'nothing needs attention'")
            self.assertNotIn(SECRET, self.capture(request))
