"""PostgreSQL under load is backed up with the default options, and comes back whole each time.

MEROS_BACKUP_ROUNDS is the number of backups, and MEROS_BACKUP_BALLAST_MB adds so much to the database.
"""

from __future__ import annotations

import os

from cluster import IMAGES, MEROS, SETUP, long_test, wait_for, wait_until_ready
from test_setup import Hosts, eventually, meros

ROUNDS = int(os.environ.get("MEROS_BACKUP_ROUNDS", "20"))
BALLAST_MB = int(os.environ.get("MEROS_BACKUP_BALLAST_MB", "0"))
ACCOUNTS = 150_000
SETTINGS = "-c shared_buffers=4MB -c max_wal_size=32MB -c min_wal_size=32MB"
TABLES = f"""
    create table accounts as select id, 1000 as balance from generate_series(1, {ACCOUNTS}) as id;
    alter table accounts add primary key (id);
    create table transfers as select 0 as count"""
# Each round moves money between 200 pairs of accounts, and then makes a checkpoint.
TRANSFERS = f"""
do $$ declare payer int; payee int; begin
    for step in 1..200 loop
        payer := 1 + floor(random() * {ACCOUNTS}); payee := 1 + floor(random() * {ACCOUNTS});
        update accounts set balance = balance - 7 where id = payer;
        update accounts set balance = balance + 7 where id = payee;
    end loop;
    update transfers set count = count + 200;
end $$;
checkpoint;
"""


@long_test
class BusyBackups(Hosts):
    # Each round leaves the copy that it replaces in the trash.
    disk_bytes = (3 << 30) + (3 + ROUNDS) * (BALLAST_MB << 20)

    def test_the_total_of_all_accounts_is_right_after_each_restore(self) -> None:
        with self.logs_on_failure():
            one = self.one
            one.start(SETUP, f"{MEROS} init --foreground {IMAGES} --agent-flag userns-remap=200000")
            wait_until_ready(one)
            vault = self.lan.folder / "vault"
            one.run(f"echo planted >~/password; mkdir {vault}")
            meros(one, f"backup destination set vault {vault} --password-file ~/password --external")
            self.start_database("bank")
            self.sql("bank", TABLES)
            if BALLAST_MB:
                rows = f"select repeat(md5(id::text), 56) from generate_series(1, {BALLAST_MB * 512}) as id"
                self.sql("bank", f"create unlogged table ballast as {rows}")
            script = self.lan.folder / "transfers.sql"
            script.write_text(TRANSFERS)
            one.start("load", f"sh -c 'while cat {script}; do :; done | {MEROS} exec -i bank -- psql -q -U postgres'")
            meros(one, "backup create nightly --to vault --volume bank")
            transfers = 0
            for _ in range(ROUNDS):
                wait_for("further transfers", lambda last=transfers: self.transfers("bank") > last)
                print(meros(one, "backup run nightly"), end="", flush=True)
                self.assertIn(" ok ", meros(one, "backups"))
                meros(one, "backup restore nightly bank --to copy --replace")
                self.start_database("copy")
                found = self.sql("copy", "select count(*), count(distinct id), sum(balance) from accounts")
                self.assertEqual(found, f"{ACCOUNTS}|{ACCOUNTS}|{ACCOUNTS * 1000}")
                earlier, transfers = transfers, self.transfers("copy")
                self.assertGreater(transfers, earlier)
                meros(one, "app remove copy --yes")

    def start_database(self, name: str) -> None:
        options = f"--memory 256m --monitor 0s -v {name}:/var/lib/postgresql/data -e POSTGRES_PASSWORD=secret"
        meros(self.one, f"app run --name {name} {options} postgres postgres {SETTINGS}")
        eventually(self.one, f"{MEROS} exec {name} -- pg_isready -h 127.0.0.1")

    def transfers(self, name: str) -> int:
        return int(self.sql(name, "select count from transfers"))

    def sql(self, name: str, statement: str) -> str:
        return meros(self.one, f"exec {name} -- psql -U postgres -Atc '{statement}'").strip()
