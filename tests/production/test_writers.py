"""A database has one writer and keeps its volume, on a host of `meros init`. Docker takes part if `dockerd` is installed."""

from __future__ import annotations

import contextlib
import json
import os
import re
import shutil

from cluster import MEROS, SETUP, join_tokens, kill, wait_for, wait_until_ready
from test_setup import Hosts, eventually, meros, tasks

IMAGES = os.environ["MEROS_TEST_IMAGES"]
FILE = "/var/lib/meros/definition.yaml"
POSTGRES = {
    "image": "postgres",
    "environment": {"POSTGRES_PASSWORD": "secret"},
    "restart": "always",
    "stop_signal": "SIGINT",
}
# Nothing but its files says that this is a database. They are where postgres:18 has them.
FAKE_DATABASE = "mkdir -p /data/18/docker; touch /data/18/docker/PG_VERSION; echo started >> /data/log; exec sleep 600"
# Redis reads this setting as it would from a file.
REDIS_WITH_LOG = "echo appendonly yes >/tmp/settings; exec redis-server /tmp/settings"
QUICK = "--stop-grace-period 0s --monitor 0s"


class Writers(Hosts):
    def start(self, *, with_docker: bool) -> None:
        self.with_docker = with_docker and shutil.which("dockerd") is not None
        if self.with_docker:
            self.one.start("daemon", "dockerd --data-root /var/lib/meros/.host/docker")
            eventually(self.one, f"docker load --input {IMAGES}/busybox.tar")
        runtimes = "mesos,docker" if self.with_docker else "mesos"
        self.flags = f"--agent-flag containerizers={runtimes} --agent-flag docker-registry={IMAGES} --agent-flag userns-remap=200000"
        self.one.start(SETUP, f"{MEROS} init --foreground {self.flags}")
        wait_until_ready(self.one)

    def member(self, line: str) -> str:
        return self.one.run(f"MEROS_TOKEN={self.token} {MEROS} {line}")

    def fails(self, line: str, text: str, token: str = "") -> str:
        output = self.one.run(f"! {f'MEROS_TOKEN={token}' if token else ''} {MEROS} {line} 2>&1")
        self.assertIn(text, output)
        return output

    def shows(self, command: str, text: str) -> None:
        outputs = []

        def has_text() -> bool:
            outputs.append(self.one.run(f"{MEROS} {command} 2>&1 || :"))
            return text in outputs[-1]

        with contextlib.suppress(AssertionError):
            wait_for(command, has_text)
        self.assertIn(text, outputs[-1])

    def test_a_database_gets_no_second_writer(self) -> None:
        with self.logs_on_failure():
            self.start(with_docker=False)
            meros(self.one, "namespace create shop")
            self.token = meros(self.one, "token create ann -n shop --policy deployer").strip()
            self.rename_a_service()
            self.member(f"app run --name shop/cache {QUICK} redis")
            stateless = "app update shop/cache --label MEROS_STATELESS=true --detach 2>&1"
            self.assertIn("/shop/cache loses what it has written to a VOLUME", self.member(stateless))
            self.start_two_at_once_on_an_empty_volume()
            self.name_one_folder_twice()
            self.reach_a_servers_folder_by_other_names()
            self.one.run("mkdir -m 777 /var/lib/late")
            self.start_postgres_after_a_task_that_may_become_a_server()
            self.start_postgres_from_an_image_of_another_name()
            self.start_two_servers_by_a_script_in_one_host_path()

    def start_two_servers_by_a_script_in_one_host_path(self) -> None:
        self.one.run("mkdir -m 777 /var/lib/odd")
        script = "export PGDATA=/odd/pg; exec docker-entrypoint.sh postgres"
        line = f"-v /var/lib/odd:/odd -e POSTGRES_PASSWORD=a --detach patroni sh -c '{script}'"
        meros(self.one, f"app run --name odd {line}")
        eventually(self.one, f"{MEROS} exec odd -- pg_isready --host 127.0.0.1")
        lock_file = self.one.run("head -n 3 /var/lib/odd/pg/postmaster.pid")
        meros(self.one, f"app run --name twin {line}")
        self.shows("why twin", "second writer of the database in /odd/pg, where postgres (process")
        self.assertEqual(self.one.run("head -n 3 /var/lib/odd/pg/postmaster.pid"), lock_file)

    def reach_a_servers_folder_by_other_names(self) -> None:
        self.one.run("mkdir -m 777 /var/lib/cache-data && ln -s cache-data /var/lib/cache-link")
        server = f"{QUICK} --entrypoint redis-server redis"
        meros(self.one, f"app run --name direct -v /var/lib/cache-data:/data {server}")
        meros(self.one, "volume create bound --opt type=none --opt o=bind --opt device=/var/lib/cache-data")
        for name, source in (("linked", "/var/lib/cache-link"), ("bound", "bound")):
            meros(self.one, f"app run --name {name} -v {source}:/data --detach {server}")
            self.shows(f"why {name}", "where redis-server (process")
        job = "job run --name same -v /var/lib/cache-data:/data --image redis -- redis-server"
        self.fails(job, "where redis-server (process")

    def name_one_folder_twice(self) -> None:
        self.one.run("mkdir -m 777 /var/lib/folder")
        for name in ("first", "second"):
            meros(self.one, f"volume create {name} --opt type=none --opt o=bind --opt device=/var/lib/folder")
            meros(self.one, f"app run --name {name} -v {name}:/data --detach {QUICK} busybox sh -c '{FAKE_DATABASE}'")
            eventually(self.one, "test -s /var/lib/folder/log")
        self.shows("why second", "another task writes to it through the volume first")
        self.assertEqual(self.one.run("cat /var/lib/folder/log"), "started\n")

    def mistype_the_image(self, app: str, image: str, token: str) -> None:
        """The app is in a namespace, so its agent doesn't ask a registry on the host's loopback address."""
        before = tasks(self.one, app)
        self.fails(f"app update {app} --image 127.0.0.1:1/{image}", "a task of a namespace can't pull from", token)
        self.assertEqual(tasks(self.one, app), before)
        meros(self.one, f"app update {app} --image {image} --env CORRECTED=1 --monitor 0s")

    def rename_a_service(self) -> None:
        def up(service: str, options: str = "", volume: str = "data") -> str:
            project = {"services": {service: POSTGRES | {"volumes": [f"{volume}:/var/lib/postgresql/data"]}}, "volumes": {volume: None}}
            self.one.run(f"echo '{json.dumps(project)}' > {FILE}")
            return self.member(f"compose -p shop/pg -f {FILE} up --monitor 0s {options}")

        def sql(service: str, query: str) -> str:
            return eventually(self.one, f"{MEROS} exec shop/pg/{service} -- psql postgres://postgres:secret@127.0.0.1 -Atc '{query}'")

        up("db")
        sql("db", "create table orders as select 42")
        self.assertRaisesRegex(AssertionError, "beside /shop/pg/db, which is no longer in the files", up, "postgres")
        self.assertRaisesRegex(AssertionError, "would start empty on the new volume", up, "db", volume="renamed")
        self.mistype_the_image("shop/pg/db", "postgres", self.token)
        volume = f"-v {self.member('volume list -q').strip()}:/var/lib/postgresql/data"
        for line in (
            "app scale shop/pg/db=2",
            f"app run --name shop/renamed {volume} postgres:18",
            f"job run --name shop.repair {volume} --image postgres -- true",
        ):
            self.fails(line, "a database (PostgreSQL), and /shop/pg/db writes to it", self.token)
        self.assertIn("PG_VERSION", self.member(f"job run --name shop.look {volume}:ro --image postgres -- ls /var/lib/postgresql/data"))
        self.assertNotIn("takes over", up("postgres", "--prune 2>&1"))
        self.assertEqual(sql("postgres", "table orders").strip(), "42")
        self.assertIn("which no service takes over", up("db", "--prune --dry-run 2>&1", volume="renamed"))

    def start_two_at_once_on_an_empty_volume(self) -> None:
        self.member(f"app run --name shop/twins --replicas 2 -v twins:/data --detach {QUICK} busybox sh -c '{FAKE_DATABASE}'")
        cause = "it holds a database (PostgreSQL), and /shop/twins writes to it"
        self.shows("status", cause)
        self.shows("why shop/twins", f"it waits for the volume twins: {cause}")
        self.assertEqual(self.member("exec shop/twins cat /data/log").split(), ["started"])
        self.member("volume update twins --mode shared")
        wait_for("the second instance", lambda: len(tasks(self.one, "shop/twins")) == 2)
        self.member("volume update twins --mode auto")
        before = tasks(self.one, "shop/twins")
        kill(self.one, "agent")
        # As after an upgrade, the next agent reports the writers that it finds, and ends none.
        self.shows("status", "and so does /shop/twins: stop one of them")
        self.assertEqual(tasks(self.one, "shop/twins"), before)

    def test_a_server_of_any_image_opens_the_database_of_its_mount(self) -> None:
        with self.logs_on_failure():
            self.start(with_docker=True)
            if self.with_docker:
                self.one.run(" && ".join(f"docker load --input {IMAGES}/{name}.tar" for name in ("postgres", "patroni", "redis")))
                self.fails("app run --name above -v above:/var/lib/postgresql postgres", "with a new volume at /var/lib/postgresql/data")
                meros(self.one, "app remove above")
            self.start_postgres_from_an_image_of_another_name()
            self.send_redis_elsewhere_by_a_script()
            self.turn_the_log_of_redis_on_and_off()
            self.remove_an_app_after_a_change_of_its_image()

    def start_postgres_from_an_image_of_another_name(self) -> None:
        """The image `patroni` starts like `postgres`, but nothing in an app's definition says so."""
        one, volume = self.one, "-v pg:/var/lib/postgresql/data"

        def sql(app: str, query: str) -> str:
            return eventually(one, f"{MEROS} exec {app} -- psql postgres://postgres:secret@127.0.0.1 -Atc '{query}'").strip()

        meros(one, f"app run --name db {volume} -e POSTGRES_PASSWORD=secret --monitor 0s postgres")
        sql("db", "create table orders as select 42")
        for mount in (volume, "-v pg:/srv/anywhere"):
            self.fails(f"app run --name own {mount} patroni", "a database (PostgreSQL), and /db writes to it")
        meros(one, "app remove db")

        elsewhere = "sh -c 'export PGDATA=/tmp/new; exec docker-entrypoint.sh postgres'"
        meros(one, f"app run --name own {volume} -e POSTGRES_PASSWORD=secret --detach patroni {elsewhere}")
        self.shows("why own", "has started without the database in /var/lib/postgresql/data")
        meros(one, "app remove own")
        meros(one, f"app run --name own {volume} --monitor 0s patroni")
        self.assertEqual(sql("own", "table orders"), "42")
        eventually(one, f"{MEROS} exec own -- sh -c '! test -e /var/lib/postgresql/data/MEROS_MISSED'")
        self.fails(f"app run --name rival {volume} postgres", "a database (PostgreSQL), and /own writes to it")
        meros(one, "app run --name rival -v pg:/srv/anywhere --detach busybox sleep 600")
        self.shows("why rival", "where postgres (process")
        meros(one, "app remove rival")
        meros(one, "app remove own")

    def start_postgres_after_a_task_that_may_become_a_server(self) -> None:
        for source, why in (("/var/lib/late", "which another task has writable"), ("late", "and /early writes to it")):
            meros(self.one, f"app run --name early -v {source}:/srv/anywhere {QUICK} busybox sleep 600")
            meros(self.one, f"app run --name late -v {source}:/var/lib/postgresql/data -e POSTGRES_PASSWORD=a --detach postgres")
            self.shows("why late", why)
            meros(self.one, "app remove early")
            eventually(self.one, f"{MEROS} exec late -- pg_isready --host 127.0.0.1")
            meros(self.one, "app remove late")

    def send_redis_elsewhere_by_a_script(self) -> None:
        one = self.one
        one.run("mkdir -m 777 /var/lib/queue")
        for app, mount in (("on-host", "-v /var/lib/queue:/data"), ("in-image", ""), ("named", "-v queue:/data")):
            meros(one, f"app run --name {app} {mount} --monitor 2s redis")
            eventually(one, f"{MEROS} exec {app} -- sh -c 'redis-cli set order 42 && redis-cli save'")
            for change, why in (
                ("--cmd 'cd /tmp; exec redis-server'", "has started without the database in /data"),
                ("-- redis-server --appendonly yes", "would start without the keys in /data/dump.rdb"),
                (f"--cmd '{REDIS_WITH_LOG}'", "would start without the keys in /data/dump.rdb"),
            ):
                self.fails(f"app update {app} {change}", why)
                meros(one, f"app rollback {app}")
                self.assertEqual(eventually(one, f"{MEROS} exec {app} -- redis-cli get order").strip(), "42")

    def turn_the_log_of_redis_on_and_off(self) -> None:
        one, redis = self.one, f"{MEROS} exec named -- redis-cli"
        on = f"app update named --cmd '{REDIS_WITH_LOG} --save \"\"'"
        off = "app update named --cmd 'exec redis-server'"

        def turn_on_as_advised() -> None:
            eventually(one, f"{redis} config set appendonly yes | grep OK")
            eventually(one, f"{redis} info persistence | grep aof_rewrite_in_progress:0")
            meros(one, on)

        turn_on_as_advised()
        one.run(f"{redis} incr order")
        self.fails(off, "would start without the keys in its log")
        meros(one, "app rollback named")
        eventually(one, f"{redis} get order | grep 43 && {redis} config set save '3600 1'")
        meros(one, off)
        one.run(f"{redis} incr order && {redis} save")
        self.fails(on, "would start without the keys in /data/dump.rdb")
        meros(one, "app rollback named")
        turn_on_as_advised()
        self.assertEqual(one.run(f"{redis} get order").strip(), "44")

    def remove_an_app_after_a_change_of_its_image(self) -> None:
        meros(self.one, "app update in-image --image postgres -e POSTGRES_PASSWORD=secret")
        eventually(self.one, f"{MEROS} exec in-image -- pg_isready --host 127.0.0.1")
        meros(self.one, "app remove in-image")
        for name, file in (("image-in-image", "dump.rdb"), ("image-in-image-var-lib-postgresql-data", "PG_VERSION")):
            eventually(self.one, f"{MEROS} volume export --removed {name} - | tar t | grep {file}")

    def test_an_app_that_is_newer_than_the_masters_backup_keeps_its_files(self) -> None:
        with self.logs_on_failure():
            one, run = self.one, f"app run --name late {QUICK}"
            self.start(with_docker=False)
            key = meros(one, "master recovery-key --replace").strip()
            one.run(f"echo {key} >~/key")
            meros(one, "master backup ~/backup")
            meros(one, f"{run} redis")
            eventually(one, f"{MEROS} exec late -- sh -c 'redis-cli set order 42 && redis-cli save'")
            one.stop(SETUP)
            one.run("rm -r ~/.config")
            one.start(SETUP, f"{MEROS} init --foreground {self.flags} --restore ~/backup --recovery-key-file ~/key")
            wait_until_ready(one, times=2)
            meros(one, f"{run} --dry-run redis >~/late.json")
            eventually(one, f"{MEROS} apply --dry-run -f ~/late.json 2>&1 | grep 'would start without its files in /data'")
            meros(one, "master resume")
            eventually(one, f"{MEROS} volume reinstate image-late-data")
            meros(one, f"{run} -v image-late-data:/data redis")
            self.assertEqual(eventually(one, f"{MEROS} exec late -- redis-cli get order").strip(), "42")

    def test_a_volume_keeps_its_mode_and_its_app(self) -> None:
        with self.logs_on_failure():
            self.start(with_docker=True)
            self.keep_one_writer_through_an_agents_restart()
            self.wait_for_a_removed_volume()
            self.adopt_an_app_and_a_job()
            self.move_to_a_host_without_docker_and_back()

    def keep_one_writer_through_an_agents_restart(self) -> None:
        one, job = self.one, "job run -v solo:/data --image busybox -- true"
        meros(one, "volume create solo --mode single-writer")
        meros(one, f"app run --name holder -v solo:/data {QUICK} busybox sleep 600")
        if self.with_docker:
            self.assertIn("busybox", one.run("docker ps"))
        kill(one, "agent")
        self.fails(job, "single-writer, and /holder writes to it")
        meros(one, "app suspend holder")
        meros(one, job)

    def wait_for_a_removed_volume(self) -> None:
        meros(self.one, "volume remove solo --force --yes")
        meros(self.one, "app scale holder=1 --detach")
        self.shows("status", "its volume solo no longer exists")
        self.assertEqual(tasks(self.one, "holder"), {})

    def adopt_an_app_and_a_job(self) -> None:
        one = self.one
        one.run(f"echo hush | {MEROS} secret create word -")
        script = "echo started >> /data/log; exec sleep 600"
        meros(one, f"app run --name shop/db -v data:/data --secret word {QUICK} busybox sh -c '{script}'")
        meros(one, "job run --name shop.report -v data:/data:ro --image busybox -- cat /data/log")
        adopt, before = "namespace create shop --adopt --yes", tasks(one, "shop/db")
        refusal = self.fails(adopt, "/shop/db, shop.report would lose volumes")
        self.assertIn("the secret word: create it again", refusal)
        self.assertEqual(meros(one, "namespace list -q"), "")

        self.fails(f"{adopt} --partly", "namespace shop is created")
        app = json.loads(meros(one, "app show shop/db --json"))
        changed = {"id": "/shop/db", "role": "shop", "container": app["container"]}
        one.run(f"echo '{json.dumps(changed)}' > {FILE}")
        self.fails(f"app deploy {FILE}", "its volume data is in the namespace default, not in shop")
        meros(one, "job run shop.report --no-wait")
        self.shows("why shop.report", "its volume data is in the namespace default, not in shop")
        self.assertEqual(tasks(one, "shop/db"), before)

        meros(one, "app suspend shop/db")
        one.run(f"echo hush | {MEROS} secret create word - --namespace shop")
        copy, accept = re.search(r"the volume data: stop its tasks, run `(.*)`, and then run `(.*)`", refusal).groups()
        one.run(f'meros() {{ {MEROS} "$@"; }}; {copy}')
        one.run(f"echo hush | {MEROS} backup destination set vault /var/lib/saved --password-file -")
        meros(one, "backup create nightly --to vault --volume data")
        self.fails(accept.removeprefix("meros "), "nothing would save this one")
        meros(one, "backup remove nightly")
        meros(one, accept.removeprefix("meros "))
        self.assertIn("started", meros(one, "job run shop.report"))
        meros(one, adopt)
        meros(one, "app scale shop/db=1 --monitor 0s")
        self.shows("exec shop/db cat /data/log", "started\nstarted\n")
        self.mistype_the_image("shop/db", "busybox", "")

    def move_to_a_host_without_docker_and_back(self) -> None:
        one, two = self.one, self.two
        meros(one, f"app run --name shop/cache -v cache:/data --user redis {QUICK} redis")
        flags = f"--agent-flag containerizers=mesos --agent-flag docker-registry={IMAGES} --agent-flag userns-remap=200000"
        two.start(SETUP, f"{MEROS} join {join_tokens(one.log(SETUP))[0]} --foreground {flags}")
        wait_until_ready(two)
        redis = f"{MEROS} exec shop/cache redis-cli"
        for count, host in enumerate((one, two, one), start=1):
            if count > 1:
                meros(one, f"volume move cache --namespace shop --to {host.address}")
            eventually(one, f"{redis} ping | grep PONG")
            self.assertEqual(list(tasks(one, "shop/cache").values()), [host.address])
            self.assertEqual(one.run(f"{redis} incr starts; {redis} save").split(), [str(count), "OK"])
