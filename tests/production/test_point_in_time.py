"""examples/postgres-pitr.yaml with the commands of docs/reference/backups.md, as a member of a namespace."""

from __future__ import annotations

from cluster import IMAGES, MEROS, ROOT, SETUP, long_test, wait_for, wait_until_ready
from test_setup import Hosts, meros

BASE_BACKUP = "gosu postgres pgbackrest stanza-create && gosu postgres pgbackrest backup --type full"
PATIENCE = 240


@long_test
class PointInTime(Hosts):
    def test_a_dropped_table_comes_back_after_the_loss_of_both_volumes(self) -> None:
        with self.logs_on_failure():
            one = self.one
            one.start(SETUP, f"{MEROS} init --foreground {IMAGES} --agent-flag userns-remap=200000")
            wait_until_ready(one)
            meros(one, "namespace create shop")
            self.token = meros(one, "token create ci -n shop --policy deployer").strip()
            one.run("echo planted >~/password; mkdir /var/lib/meros/vault")
            meros(one, "backup destination set vault /var/lib/meros/vault --password-file ~/password --namespaces shop")

            up = f"compose -p shop/pitr -f {ROOT}/examples/postgres-pitr.yaml up --monitor 0s"
            self.member(up)
            self.member(f"backup create base --to vault --volume pitr_archive --cron @yearly --before '{BASE_BACKUP}'")
            self.member("backup create log --to vault --volume pitr_archive --cron @yearly")
            self.sql("create table orders as select generate_series(1, 1000) as id")
            self.member("backup run base")
            # Only the log has these rows.
            self.sql("insert into orders select generate_series(1001, 2000)")
            target = self.sql("select now()")
            self.sql("drop table orders")
            segment = self.sql("select pg_walfile_name(pg_switch_wal())")
            wait_for("the log in the archive", lambda: self.sql("select last_archived_wal from pg_stat_archiver") >= segment, PATIENCE)
            self.member("backup run log")

            self.member("app suspend shop/pitr/db")
            volumes = "-v pitr_data:/var/lib/postgresql -v pitr_archive:/var/lib/pgbackrest"
            job = f"job run --image postgres18 {volumes}"
            self.member(f"{job} --name shop.wipe -- sh -c 'rm -r /var/lib/postgresql/* /var/lib/pgbackrest/*'")
            self.member("backup restore log pitr_archive --replace")
            options = "--stanza db --pg1-path /var/lib/postgresql/18/docker --log-level-file off"
            options += f" --delta --type time --target '{target}' --target-action promote"
            self.member(f"{job} --name shop.restore -- gosu postgres pgbackrest restore {options}")
            self.member("app scale shop/pitr/db=1 --monitor 0s")
            wait_for("the end of the recovery", lambda: self.sql("select pg_is_in_recovery()") == "f", PATIENCE)
            self.assertEqual(self.sql("select count(*) from orders"), "2000")
            # The archive takes the new timeline.
            self.member("backup run base")

    def member(self, line: str) -> str:
        return self.one.run(f"POSTGRES_PASSWORD=secret PGBACKREST_IMAGE=postgres18 MEROS_TOKEN={self.token} {MEROS} {line}")

    def sql(self, statement: str) -> str:
        return self.member(f"exec shop/pitr/db -- psql -U postgres -Atc '{statement}'").strip()
