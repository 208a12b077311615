"""Data outside named volumes outlasts routine changes, however its app has arrived, on three hosts of `meros init`."""

from __future__ import annotations

import json
import os
from concurrent.futures import ThreadPoolExecutor

from cluster import MEROS, SETUP, join_tokens, wait_for, wait_until_ready
from test_hosts import OPTIONS
from test_setup import Hosts, eventually, meros, tasks

QUICK = "--monitor 0s"
# An agent would delete the files of an app without state after this time.
GC_DELAY = "--agent-flag gc-delay=1secs"


class State(Hosts):
    def test_each_way_to_an_app_keeps_its_data(self):
        with self.logs_on_failure():
            self.one.start(SETUP, f"{MEROS} init {OPTIONS} {GC_DELAY}")
            token, _ = join_tokens(wait_until_ready(self.one))
            for host in (self.two, self.three):
                host.start(SETUP, f"{MEROS} join {token} {OPTIONS} {GC_DELAY}")
            for host in (self.two, self.three):
                wait_until_ready(host)
            ways = (self.by_app_run, self.by_apply, self.by_compose_up, self.by_deploy, self.by_the_api)
            with ThreadPoolExecutor(len(ways)) as pool:
                list(pool.map(lambda way: way(), ways))
            guards = (self.refuses_to_hide_data, self.refuses_a_way_around_a_login, self.refuses_a_second_writer)
            with ThreadPoolExecutor(len(guards)) as pool:
                list(pool.map(lambda guard: guard(), guards))
            self.drain_and_wipe("applied")
            self.remove("posted")

    def write(self, folder, definition, name="compose.yaml"):
        file = self.lan.folder / folder / name
        file.parent.mkdir(exist_ok=True)
        file.write_text(json.dumps(definition))
        return file

    def keeps_a_key(self, app, send):
        """`send` creates or changes the Redis `app`, with a value for a variable."""
        send("one")
        eventually(self.one, f"{MEROS} exec {app} -- sh -c 'redis-cli set order bicycle && redis-cli save'")
        first = tasks(self.one, app)
        send("two")
        wait_for(f"the next task of {app}", lambda: tasks(self.one, app).keys() - first.keys())
        self.has_its_key(app)

    def has_its_key(self, app):
        self.assertEqual(eventually(self.one, f"{MEROS} exec {app} -- redis-cli get order"), "bicycle\n")

    def by_app_run(self):
        def sql(query):
            return eventually(self.one, f"{MEROS} exec pg -- psql postgres://postgres:first@127.0.0.1 -Atc '{query}'")

        self.one.run(f"printf first | {MEROS} secret create pw")
        meros(self.one, f"app run --name pg --memory 256m {QUICK} --secret source=pw,env=POSTGRES_PASSWORD postgres")
        sql("create table orders as select 42")
        first = tasks(self.one, "pg")
        self.one.run(f"printf second | {MEROS} secret update pw")
        wait_for("the next task of pg", lambda: tasks(self.one, "pg").keys() - first.keys())
        self.assertEqual(sql("table orders"), "42\n")
        self.names_a_volume_later()

    def names_a_volume_later(self):
        """The container's own files outlast a crash, and a new volume gets those of the image's VOLUME."""
        meros(self.one, f"app run --name late --memory 64m {QUICK} redis")
        eventually(self.one, f"{MEROS} exec late -- sh -c 'redis-cli set order bicycle && redis-cli save && touch /own'")
        (first,) = tasks(self.one, "late")
        meros(self.one, f"task kill {first}")
        wait_for("the next task of late", lambda: tasks(self.one, "late").keys() - {first})
        eventually(self.one, f"{MEROS} exec late -- test -e /own")
        meros(self.one, f"app update late --volume late:/data {QUICK}")
        self.has_its_key("late")
        self.assertIn("dump.rdb", self.one.run(f"{MEROS} volume export late - | tar t"))

    def by_apply(self):
        def send(word):
            app = {"id": "applied", "mem": 64, "cpus": 0.05, "env": {"WORD": word}}
            app |= {"container": {"docker": {"image": "redis"}}, "networks": [{"mode": "container/bridge"}]}
            meros(self.one, f"apply -f {self.write('applied', app, 'app.json')} {QUICK}")

        self.keeps_a_key("applied", send)

    def by_compose_up(self):
        def send(word):
            service = {"image": "redis", "environment": {"WORD": word}, "volumes": ["/var/lib/orders:/data"]}
            meros(self.one, f"compose -f {self.write('composed', {'services': {'db': service}})} up {QUICK}")

        self.keeps_a_key("composed/db", send)
        meros(self.one, f"compose -f {self.lan.folder}/composed/compose.yaml down")
        send("three")
        self.has_its_key("composed/db")

    def by_deploy(self):
        def send(word):
            service = {"image": "redis", "environment": {"WORD": word}}
            notes = {**service, "image": "nginx", "volumes": ["./db.json:/app/db.json"]}
            meros(self.one, f"deploy -f {self.write('deployed', {'services': {'db': service, 'notes': notes}})} {QUICK}")

        def append_and_send(word):
            if word == "two":
                eventually(self.one, f"{MEROS} exec deployed/notes -- sh -c 'echo written >> /app/db.json; touch /own'")
                (self.lan.folder / "deployed/db.json").chmod(0o755)
            send(word)

        self.write("deployed", [], "db.json")
        self.keeps_a_key("deployed/db", append_and_send)
        both = "sh -c 'test $WORD = two && test ! -e /own && cat /app/db.json'"
        self.assertEqual(eventually(self.one, f"{MEROS} exec deployed/notes -- {both}"), "[]written\n")
        run = f"{MEROS} compose -f {self.lan.folder}/deployed/compose.yaml run notes sh -c 'echo lost >> /app/db.json'"
        self.assertIn("Read-only file system", self.one.run(f"{run} 2>&1 </dev/null || :"))
        meros(self.one, "app remove deployed/notes --yes")
        eventually(self.one, f"{MEROS} volume ls --removed | grep image-notes-deployed-app-db-json")

    def by_the_api(self):
        token = meros(self.one, "token create pipeline --policy cluster-admin").strip()

        def send(word):
            app = {"id": "posted", "mem": 64, "cpus": 0.05, "env": {"WORD": word}, "container": {"docker": {"image": "redis"}}}
            method, path = ("POST", "") if word == "one" else ("PUT", "/posted?force=true")
            headers = f"-H 'Authorization: Bearer {token}' -H 'Content-Type: application/json'"
            self.one.run(f"curl -skf -X {method} {headers} -d '{json.dumps(app)}' 'https://{self.one.address}:5050/v2/apps{path}'")

        self.keeps_a_key("posted", send)

    def refuses_to_hide_data(self):
        before = tasks(self.one, "applied") | tasks(self.one, "late")
        self.assert_refused(self.one, "app update applied --mount type=tmpfs,target=/data", "would hide")
        self.assert_refused(self.one, "app update applied --volume part:/data/part", "would hide")
        self.assert_refused(self.one, "app rollback late", "its database would start empty")
        self.assert_refused(self.one, "app update late --mount-rm /data --volume late:/other", "without the files of its database")
        self.assert_refused(self.one, "app update late --mount type=tmpfs,target=/data/appendonlydir", "without the files")
        self.assert_refused(self.one, "app update pg --env PGDATA=/var/lib/postgresql/data/below", "without the files")
        self.assertEqual(tasks(self.one, "applied") | tasks(self.one, "late"), before)

    def refuses_a_way_around_a_login(self):
        """The master sees no task of the app when it gets the route."""
        self.one.run(f"printf ann:sesame | {MEROS} secret create readers")
        meros(self.one, f"app run --name wiki --memory 64m --replicas 0 {QUICK} --publish 8000:80 nginx")
        meros(self.one, "route create own --domain own.test --to wiki --passwords readers")
        self.assert_refused(self.one, "app scale wiki=1 --timeout 5s", "the published port 8000")
        self.assertEqual(self.one.run(f"curl -s -m 2 http://{self.two.address}:8000 || :"), "")

    def refuses_a_second_writer(self):
        """One folder is on all hosts through rclone, which stands for NFS."""
        if not (rclone := os.environ.get("MEROS_TEST_RCLONE")):
            print("\nskipped: needs MEROS_TEST_RCLONE")
            return
        export = self.lan.folder / "export"
        export.mkdir()
        for host in self.lan.hosts:
            host.run("mkdir -p /var/lib/nas")
            host.start("nas", f"{rclone} mount {export} /var/lib/nas --allow-other --file-perms 777 --umask 0")
            eventually(host, "grep fuse.rclone /proc/mounts")
        database = f"--memory 64m {QUICK} --volume /var/lib/nas/db:/data --entrypoint sleep redis 600"
        meros(self.one, f"app run --name first {database}")
        first = tasks(self.one, "first")
        self.assert_refused(self.one, f"app run --name renamed {database}", "without the database that /first has")
        meros(self.one, f"app run --name renamed --detach --constraint node.hostname!=none {database}")
        why = eventually(self.one, f"{MEROS} why renamed | grep -B9 -A9 'second writer of the database in /var/lib/nas/db'")
        self.assertEqual((tasks(self.one, "first"), tasks(self.one, "renamed")), (first, {}), why)
        meros(self.one, "app remove first --yes")
        meros(self.one, "app restart renamed")
        self.assertEqual(len(tasks(self.one, "renamed")), 1)
        meros(self.one, "app remove renamed --yes")

    def drain_and_wipe(self, app):
        def drain():
            self.assertRegex(meros(self.one, f"agent drain {host} 2>&1"), f"the data of .*/{app}.* stays on {host}")
            why = eventually(self.one, f"{MEROS} why {app} | grep 'waits for its data on {host}'")
            return why.split("`meros ")[-1].split("`")[0]

        (host,) = tasks(self.one, app).values()
        drain()
        (drained,) = (it for it in self.lan.hosts if host in (it.name, it.address))
        kept = f"this host's data|the files that these tasks keep outside volumes: .*{app}"
        self.assert_refused(drained, "leave --force", f"leaving deletes ({kept})")
        meros(self.one, f"agent reactivate {host}")
        self.has_its_key(app)
        meros(self.one, f"{drain()} --yes")
        self.assertEqual(eventually(self.one, f"{MEROS} exec {app} -- redis-cli exists order"), "0\n")
        meros(self.one, f"agent reactivate {host}")

    def remove(self, app):
        self.has_its_key(app)
        meros(self.one, f"app remove {app} --yes")
        owners = "cat /var/lib/meros/agent/image-volumes-v1/*/owner 2>/dev/null || :"
        wait_for("the release of its files", lambda: all(app not in host.run(owners) for host in self.lan.hosts))
        eventually(self.one, f"{MEROS} volume reinstate image-{app}-data")
        meros(self.one, f"app run --name found {QUICK} --volume image-{app}-data:/data redis")
        self.has_its_key("found")
        self.assertIn(' pg"', "".join(host.run(owners) for host in self.lan.hosts))
