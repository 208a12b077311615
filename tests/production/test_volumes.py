"""Named volumes and their backups on hosts of `meros init`, where the frameworks need their rights and a namespace confines its tasks."""

from __future__ import annotations

import json
import re

from cluster import IMAGES, MEROS, SETUP, join_tokens, wait_for, wait_until_ready
from test_setup import Hosts, eventually, meros, tasks

DATABASE = {
    "image": "busybox",
    "command": ["sh", "-c", "printf x >> /data/starts; exec sleep 600"],
    "volumes": ["data:/data"],
    "restart": "always",
    "stop_grace_period": "0s",
}
# As in docs/reference/backups.md.
BASE_BACKUP = "rm -rf /copy/* && chown postgres /copy && chmod 700 /copy && gosu postgres pg_basebackup -D /copy -c fast"
SQL = f"{MEROS} exec shop/db -- psql postgres://postgres:secret@127.0.0.1 -Atc"


class Volumes(Hosts):
    def test_a_project_in_a_namespace_has_its_own_volume(self):
        with self.logs_on_failure():
            one = self.one
            one.start(SETUP, f"{MEROS} init --foreground {IMAGES} --agent-flag userns-remap=200000")
            wait_until_ready(one)
            meros(one, "namespace create shop")
            one.run(f"echo '{json.dumps({'services': {'db': DATABASE}, 'volumes': {'data': None}})}' > /var/lib/meros/site.yaml")
            compose = "compose -p shop/site -f /var/lib/meros/site.yaml"
            for starts in ("x", "xx"):
                meros(one, f"{compose} up --monitor 0s")
                eventually(one, f"{MEROS} exec shop/site/db cat /data/starts | grep -x {starts}")
                meros(one, f"{compose} down")

            [volume] = json.loads(meros(one, "volume list --json"))
            self.assertEqual(volume["namespace"], "shop")
            job = f"job run --image busybox -v {volume['name']}:/data"
            self.assertEqual(meros(one, f"{job} --name shop.reader -- cat /data/starts").strip(), "xx")
            self.assertEqual(meros(one, f"{job} -- ls /data").strip(), "")
            self.assert_refused(one, f"volume remove -n shop {volume['name']}", "the job shop.reader names")
            meros(one, "job remove shop.reader")
            meros(one, f"{compose} down --volumes")
            self.assertEqual([it["namespace"] for it in json.loads(meros(one, "volume list --json"))], ["default"])

            # The trash of a namespace is open to its members, and to no others.
            meros(one, "namespace create blog")
            self.tokens = {name: meros(one, f"token create ci -n {name} --policy deployer").strip() for name in ("shop", "blog")}
            [entry] = json.loads(self.member("shop", "volume list --removed --json"))
            self.assertEqual(json.loads(self.member("blog", "volume list --removed --json")), [])
            self.assertEqual(self.member("shop", f"volume export --removed {entry['name']} - | tar -xO starts").strip(), "xx")
            self.member("shop", f"volume reinstate {entry['name']}")
            self.assertEqual(meros(one, f"{job} --name shop.reader -- cat /data/starts").strip(), "xx")

    def test_host_folders_behave_as_under_docker(self):
        with self.logs_on_failure():
            one, srv = self.one, "/var/lib/meros/srv"
            one.start(SETUP, f"{MEROS} init --foreground {IMAGES} --agent-flag userns-remap=200000")
            wait_until_ready(one)
            one.run(f"mkdir -m 700 {srv}; echo secret > {srv}/key; chmod 600 {srv}/key")
            volumes = f"-v {srv}/pg:/var/lib/postgresql/data -v {srv}/key:/key:ro"
            meros(one, f"app run --name shop/db --memory 256m --monitor 0s {volumes} --env POSTGRES_PASSWORD=secret postgres")
            eventually(one, f"{SQL} 'select 1'")
            self.assertEqual(meros(one, "exec shop/db -- cat /key /proc/self/uid_map").split(), ["secret", "0", "200000", "65536"])
            user = meros(one, "exec shop/db -- id -u postgres").strip()
            eventually(one, f"stat -c %u {srv}/pg/PG_VERSION | grep -x {user}")

    def test_a_tenants_database_and_then_the_masters_come_back_from_backups(self):
        with self.logs_on_failure():
            one, two, three = self.one, self.two, self.three
            # All hosts see this folder, as they would a mounted share.
            self.vault = self.lan.folder / "vault"
            self.lan.folder.chmod(0o755)
            options = f"--foreground {IMAGES} --agent-flag userns-remap=200000"
            one.start(SETUP, f"{MEROS} init {options}")
            printed = wait_until_ready(one)
            meros(one, f"agent deactivate {one.address}")
            join = f"{MEROS} join {join_tokens(printed)[0]} {options}"
            two.start(SETUP, join)
            self.tokens = {}
            for name in ("shop", "blog"):
                meros(one, f"namespace create {name}")
                self.tokens[name] = meros(one, f"token create admin -n {name} --policy admin").strip()
            one.run(f"echo planted >~/password; install -d -o meros {self.vault}/_cluster")
            self.open_vault("shop")
            meros(one, "backup create masters --cluster --to vault --cron '* * * * *' --keep-last 2")
            wait_until_ready(two)

            volumes = "-v pgdata:/var/lib/postgresql/data -v pgcopy:/copy"
            program = "--env POSTGRES_PASSWORD=secret --entrypoint docker-entrypoint.sh patroni postgres"
            self.member("shop", f"app run --name shop/db --memory 256m --monitor 0s {volumes} {program}")
            eventually(one, f"{SQL} 'create table orders as select generate_series(1, 10000) as id'")
            three.start(SETUP, join)
            self.member("shop", f"backup create db --to vault --volume pgcopy --cron @yearly --before '{BASE_BACKUP}'")
            self.member("shop", "backup run db")
            one.run(f"{SQL} 'delete from orders'")
            wait_until_ready(three)
            self.tenants_keep_to_their_own()

            two.switch_off()
            (two.folder / "disk.img").unlink()
            one.start("backup", f"{MEROS} backup run db -n shop")
            wait_for("the run's start", lambda: "error:" in one.log("backup") or "running" in meros(one, "backups -n shop"))
            meros(one, f"agent remove {two.address} --yes")
            wait_for("the run's failure", lambda: "error:" in one.log("backup"))
            self.member("shop", f"backup restore db pgcopy --to pgdata --replace --agent {three.address}")
            lost = json.loads(self.member("shop", "volume show pgcopy --json"))["status"]["id"]
            self.member("shop", "volume remove pgcopy")
            self.member("shop", f"volume accept pgcopy --replaces {lost}")
            self.assertEqual(eventually(one, f"{SQL} 'select sum(id) from orders'").strip(), "50005000")
            self.assertEqual(list(tasks(one, "shop/db").values()), [three.address])
            self.lose_the_masters(re.search(r"recovery key.*\n\n +(\S+)", printed)[1])

    def member(self, namespace, line):
        return self.one.run(f"MEROS_TOKEN={self.tokens[namespace]} {MEROS} {line}")

    def open_vault(self, namespaces):
        meros(self.one, f"backup destination set vault {self.vault} --password-file ~/password --namespaces {namespaces}")

    def tenants_keep_to_their_own(self):
        for line, why in (
            (f"destination set own {self.vault} --password-file ~/password", "Not authorized"),
            ("create own --cluster --to vault", "Not authorized"),
            ("snapshots masters --cluster", "Not authorized"),
            ("snapshots db -n shop", "Not authorized"),
            ("restore db pgcopy -n shop --to other", "Not authorized"),
            ("create db --to vault --volume pgcopy", "no backup-destination vault for the namespace blog"),
        ):
            self.assertRaisesRegex(AssertionError, why, self.member, "blog", f"backup {line}")
        self.open_vault("shop,blog")
        self.member("blog", "backup create db --to vault --volume pgcopy")
        self.assertRaisesRegex(AssertionError, "vault/blog/db", self.member, "blog", f"backup restore db pgcopy --agent {self.two.address}")
        self.assert_refused(self.one, "namespace remove blog --yes", "vault is still open to it")

    def lose_the_masters(self, key):
        one = self.one
        # Nobody has asked for this run.
        wait_for("a scheduled run", lambda: json.loads(meros(one, "backup show masters --cluster --json"))["status"]["lastSuccess"], 120)
        meros(one, "backup update masters --cluster --cron @yearly")
        tick = {"id": "tick", "schedules": [{"repeat": "R//PT2S"}], "task": {"cmd": "true"}}
        one.run(f"echo '{json.dumps(tick)}' >~/tick.json; {MEROS} job submit ~/tick.json")
        meros(one, "backup run masters --cluster")
        saved = self.snapshots_of_the_masters()
        before = tasks(one, "shop/db")
        one.stop(SETUP)
        one.run(f"rm -r /var/lib/meros/master ~/.config; echo {key} >~/key")
        one.run(f"restic -r {self.vault}/_cluster/masters -p ~/password dump latest cluster.backup >~/backup")
        one.start(SETUP, f"{MEROS} init --foreground --restore ~/backup --recovery-key-file ~/key")
        wait_until_ready(one, times=2)
        self.assertIn("paused until `meros master resume`", one.log(SETUP))
        ticks = self.last_tick()
        # That needs the schedule, the destination's password, and the volume's agent.
        self.assertIn("pgcopy is saved", meros(one, "backup run db -n shop"))
        self.assertEqual(tasks(one, "shop/db"), before)
        self.assertIn("cluster can be restored", meros(one, "backup verify masters --cluster"))
        self.assert_refused(one, "backup run masters --cluster", "this cluster is paused")

        # The restored state has the run that saved it as due.
        self.assertEqual((self.snapshots_of_the_masters(), self.last_tick()), (saved, ticks))
        self.tokens["shop"] = meros(one, "token create admin -n shop --policy admin").strip()
        self.assertIn("the masters were restored", self.member("shop", "status"))
        self.assertRaisesRegex(AssertionError, "Not authorized", self.member, "shop", "master resume")
        meros(one, "master resume")
        wait_for("a scheduled job", lambda: self.last_tick() != ticks)
        wait_for("the run that was due", lambda: len(self.snapshots_of_the_masters()) > len(saved))
        self.assertEqual(self.snapshots_of_the_masters()[:-1], [*saved[:-1], saved[-1] | {"note": "kept: the last before it was restored"}])

    def snapshots_of_the_masters(self) -> list[dict[str, object]]:
        return json.loads(meros(self.one, "backup snapshots masters --cluster --json"))

    def last_tick(self) -> int | None:
        """The number of the scheduled job's last run."""
        run = json.loads(eventually(self.one, f"{MEROS} job show tick --json"))["status"]["lastRun"]
        return run and run["id"]
