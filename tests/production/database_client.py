"""The client of test_databases.py, which runs in a container.

usage: database_client.py DATABASE write         adds numbers forever, and the acknowledged ones to /tmp/written
       database_client.py DATABASE lost MEMBER   prints the acknowledged numbers that this member doesn't have
       database_client.py DATABASE leader        prints the name of the member that leads
"""

import base64
import contextlib
import itertools
import json
import socket
import sys
import time
from pathlib import Path
from urllib.request import urlopen

import psycopg2
from kazoo.client import KazooClient

WRITTEN = Path("/tmp/written")


class Postgres:
    members = ("db-0", "db-1", "db-2")

    def __init__(self, member=None):
        # A host that is switched off sends no reset.
        patience = {"connect_timeout": 2, "tcp_user_timeout": 5000, "keepalives_idle": 2, "keepalives_interval": 1}
        role = "any" if member else "read-write"
        self.connection = psycopg2.connect(
            host=member or ",".join(self.members), user="postgres", target_session_attrs=role, **patience
        )
        self.connection.autocommit = True
        self.cursor, self.close = self.connection.cursor(), self.connection.close

    def write(self, number):
        self.cursor.execute(f"create table if not exists numbers (number int); insert into numbers values ({number})")

    def read(self):
        self.cursor.execute("table numbers")
        return {str(row[0]) for row in self.cursor}

    def leader(self):
        return self.connection.info.host


class ZooKeeper:
    members = ("zk-0", "zk-1", "zk-2")

    def __init__(self, member=None):
        self.client = KazooClient(member or ",".join(self.members), timeout=6)
        self.close = self.client.stop
        self.client.start(timeout=10)

    def write(self, number):
        self.client.create_async(f"/{number}").get(timeout=5)

    def read(self):
        return set(self.client.get_children("/"))

    def leader(self):
        for member in self.members:
            with socket.create_connection((member, 2181), timeout=3) as server:
                server.sendall(b"srvr")
                if "Mode: leader" in server.makefile().read():
                    return member
        sys.exit("no server leads")


class Etcd:
    members = ("etcd-0", "etcd-1", "etcd-2")
    turns = itertools.cycle(members)

    def __init__(self, member=None):
        self.member = member or next(self.turns)

    def call(self, path, **body):
        with urlopen(f"http://{self.member}:2379/v3/{path}", json.dumps(body).encode(), timeout=5) as answer:
            return json.load(answer)

    def close(self):
        pass

    def write(self, number):
        self.call("kv/put", key=base64.b64encode(str(number).encode()).decode())

    def read(self):
        found = self.call("kv/range", key="AA==", range_end="AA==", serializable=True)
        return {base64.b64decode(it["key"]).decode() for it in found["kvs"]}

    def leader(self):
        leader = self.call("maintenance/status")["leader"]
        return next(it["name"] for it in self.call("cluster/member/list")["members"] if it["ID"] == leader)


def write(database):
    numbers = itertools.count()
    with WRITTEN.open("a", buffering=1) as written:
        while True:
            try:
                with contextlib.closing(database()) as client:
                    for number in numbers:
                        client.write(number)
                        print(number, file=written)
                        time.sleep(0.05)
            except Exception as error:  # noqa: BLE001 - whatever failed, the write wasn't acknowledged
                print(repr(error), flush=True)
                time.sleep(0.5)


def main(kind, order, member=None):
    database = {"postgres": Postgres, "zookeeper": ZooKeeper, "etcd": Etcd}[kind]
    if order == "write":
        write(database)
    acknowledged = set(WRITTEN.read_text().split())
    with contextlib.closing(database(member)) as client:
        if order == "leader":
            print(client.leader())
        else:
            # A follower may be a moment behind.
            time.sleep(1)
            print("lost:", *sorted(acknowledged - client.read()))


if __name__ == "__main__":
    main(*sys.argv[1:])
