"""A Compose project in two networks, on three hosts that plain `meros init` and `join` have set up.

The last host has a Docker daemon of its own if `dockerd` is installed. The others use the built-in runtime.
"""

from __future__ import annotations

import os
import shutil

from cluster import MEROS, SETUP, join_tokens, wait_until_ready
from test_setup import Hosts, eventually, meros

IMAGES = os.environ["MEROS_TEST_IMAGES"]
# No service declares a port. The worker moves each order from Redis to PostgreSQL.
PROJECT = """
x-small: &small {limits: {cpus: "1", memory: 256m}}
services:
  front:
    image: redis
    command: sleep 99999
    stop_grace_period: 0s
    networks: [outer]
    deploy: {resources: *small, placement: {constraints: [node.hostname == 10.0.0.3]}}
  queue:
    image: redis
    networks: [outer]
    deploy: {resources: *small, placement: {constraints: [node.hostname == 10.0.0.2]}}
  worker:
    image: postgres
    command:
      - sh
      - -c
      - |
        while sleep 0.2; do
          order=$$(printf 'GET order\\r\\nQUIT\\r\\n' | nc -w 3 queue 6379 | grep -o '^[a-z]*')
          [ -n "$$order" ] && psql -h db -U postgres -c "create table if not exists orders as select '$$order'"
        done
    stop_grace_period: 0s
    networks: [outer, inner]
    deploy: {resources: *small, placement: {constraints: [node.hostname == 10.0.0.1]}}
  db:
    image: postgres
    environment: {POSTGRES_HOST_AUTH_METHOD: trust}
    networks: [inner]
    deploy: {resources: *small, placement: {constraints: [node.hostname == 10.0.0.2]}}
networks:
  outer:
  inner: {internal: true}
"""


class Networks(Hosts):
    def test_the_front_end_reaches_the_database_only_through_the_worker(self):
        with self.logs_on_failure():
            self.set_up_cluster()
            self.run_project()
            self.ask_doctor()
            for host in (self.three, self.two, self.one):
                meros(host, "leave --force --delete-volumes")
                left = host.run("ip -o link; ip -o address; ip rule; nft list tables; cat /proc/[0-9]*/comm || :")
                self.assertNotRegex(left, "mrs[ct]|lo:meros|28018|meros_network|wireguard")

    def set_up_cluster(self):
        one, three = self.one, self.three
        self.has_docker = shutil.which("dockerd") is not None
        if self.has_docker:
            three.start("daemon", "dockerd --data-root /var/lib/meros/.host/docker")
            eventually(three, f"docker load --input {IMAGES}/redis.tar")
        # The default pool has to avoid it.
        one.run("ip route add 10.200.7.0/24 via 10.0.0.100")
        options = f"--foreground --agent-flag docker-registry={IMAGES}"
        self.assert_refused(one, "init --foreground --network-pool 10.200.0.0/16", "route to 10.200.7.0/24")
        one.start(SETUP, f"{MEROS} init {options}")
        token, _ = join_tokens(wait_until_ready(one))
        for host in (self.two, three):
            host.start(SETUP, f"{MEROS} join {token} {options}")
        for host in (self.two, three):
            wait_until_ready(host)
        self.assertIn("10.201.0.0/16", meros(one, "network pool ls"))

    def run_project(self):
        one = self.one
        file = self.lan.folder / "compose.yaml"
        file.write_text(PROJECT)
        meros(one, f"compose -p shop up {file}")
        if self.has_docker:
            self.assertIn("redis", self.three.run("docker ps"))
        inside = f"{MEROS} compose -p shop exec -T"
        eventually(one, f"{inside} front redis-cli -h queue set order bicycle | grep OK")
        eventually(one, f"{inside} db psql -U postgres -c 'table orders' | grep bicycle")

        address = one.run(f"{inside} db hostname -i").strip()
        connect = f"sh -c 'nc -w 2 {address} 5432 </dev/null && echo open || echo closed'"
        eventually(one, f"{inside} worker {connect} | grep open")
        self.assertEqual(one.run(f"{inside} front {connect}"), "closed\n")
        self.assertEqual(one.run(f"{inside} front sh -c 'nc -w 2 db 5432 </dev/null || echo closed'"), "closed\n")

    def ask_doctor(self):
        """A server shows the problems of all agents, and an agent's host its own."""
        doctor = f"{{ {MEROS} doctor || :; }} | grep -E"
        eventually(self.one, f"{doctor} '^ok +networks +no other agent has a problem with 10.201.0.0/16'")
        self.two.run("ip route add 10.201.200.0/24 via 10.0.0.100")
        for host, name in ((self.two, "this host"), (self.one, "agent 10.0.0.2")):
            eventually(host, f"{doctor} '^problem +networks +{name}: .*route to 10.201.200.0/24'")
