"""Gangs, uploads, Unix users and accounting, and the tools of a lab, unmodified and through failovers."""

from __future__ import annotations

import csv
import json

from cluster import MEROS, long_test, wait_for
from lab import CPUS, PROGRAMS, Lab
from test_setup import eventually, meros

BUSYBOX = "meros job run --image busybox"


class Jobs(Lab):
    def test_members_run_gangs_and_slurm_tools_as_themselves(self):
        with self.logs_on_failure():
            self.set_up_lab()
            for step in (
                self.run_as_oneself,
                self.send_and_fetch_files,
                self.start_and_end_together,
                self.take_turns,
                self.share_fairly,
                self.run_mpi_and_submitit_through_a_failover,
                self.account,
                self.fetch_without_the_host,
            ):
                with self.subTest(step.__name__):
                    step()

    def assert_fails(self, script, why, user="ann"):
        self.assertRegex(self.shell(f"{script} 2>&1 || echo code $?", user), f"(?s){why}.*code \\d")

    def run_as_oneself(self):
        self.assertEqual(self.shell("meros job run --name own -- sh -c 'id -un; touch $HOME/made'").split(), ["ann"])
        self.assertEqual((self.home() / "made").stat().st_uid, 2001)
        self.assertEqual(self.shell(f"{BUSYBOX} -v $HOME:/home -- ls /home/made").split(), ["/home/made"])
        self.assert_fails(f"meros job run -- ls {self.home()}", "Permission denied", "bob")
        self.assert_fails(f"{BUSYBOX} -v {self.home()}:/home -- ls /home", "error", "bob")
        self.assert_fails("meros job run own", "lab/ann", "bob")
        job = self.shell("KEY=hers sbatch --parsable --wrap 'sleep 99'").strip()
        for order in (f"scontrol requeue {job}", f"scancel {job}", "meros job remove slurm-ann --force"):
            self.assert_fails(order, "lab/ann", "bob")
        self.assertNotIn("hers", self.shell("meros job runs slurm-ann --json; meros task list --json", "bob"))
        meros(self.one, "job remove lab.own")
        self.shell("meros job run --name private --output result -- sh -c 'echo hers; touch result'")
        self.assertNotIn("hers", self.shell("meros job logs private 2>&1 || true", "bob"))
        self.shell("scancel --me")
        self.shell(f"{BUSYBOX} --name planted --output main -- touch main", "bob")
        self.assert_fails("meros job run --input planted -- sh main", "isn't that user's")
        for user in ("root", "bob"):
            self.assert_fails(f"meros job run --user {user} -- id", "error")

    def send_and_fetch_files(self):
        self.shell("mkdir -p code/cache; cd code; seq 300000 >data; echo 'wc -l <data >count; ls' >main; echo cache >.gitignore")
        run = f"cd code; {BUSYBOX} --upload . --output count --name {{}} -- sh main 2>&1"
        first, second = self.shell(run.format("counts")), self.shell(f"echo >>code/main; {run.format('again')}")
        self.assertRegex(first, r"sent 1.9\sMiB")
        self.assertRegex(second, r"sent \d\.\d\sKiB")
        self.assertNotIn("cache", first)
        dated = self.shell(f"cd code; touch -d @1700000000 main; ln -s .. up; {BUSYBOX} --upload . -- stat -c %Y main 2>&1")
        self.assertRegex(dated, "(?s)up is a link to something outside.*1700000000")
        self.shell("git config --global core.excludesFile '~/ignored'; echo '*.key' >~/ignored; git init -q own; touch own/a.key own/b")
        listed = self.shell(f"cd own; touch tracked.key; git add -f tracked.key; {BUSYBOX} --upload . -- ls").split()
        self.assertEqual([it for it in listed if it in ("a.key", "b", "tracked.key")], ["b", "tracked.key"])
        self.assertEqual(self.shell(f"{BUSYBOX} --input counts -- cat count").split(), ["300000"])
        self.shell(f"{BUSYBOX} --name parts --array 2 --output part -- sh -c 'echo $JOB_COMPLETION_INDEX >part'")
        self.assertEqual(self.shell(f"{BUSYBOX} --input parts -- cat 0/part 1/part").split(), ["0", "1"])

    def start_and_end_together(self):
        script = "echo rank $RANK/$WORLD_SIZE $(wc -l <$JOB_HOSTFILE) $(nslookup -type=a $MASTER_ADDR | grep -c ^Name)"
        found = self.shell(f"{BUSYBOX} --nodes 3 --tasks-per-node 2 --spread --name ranks -- sh -c '{script}'; meros logs ranks")
        for rank in range(6):
            self.assertIn(f"rank {rank}/6 3 1", found)
        self.assert_fails(f"{BUSYBOX} --nodes 3 --retries 1 --name breaks -- sh -c '[ $RANK != 1 ] || exit 5; sleep 999'", "node 1")
        self.assertEqual(json.loads(self.shell("meros task list --json")), [])
        for host, rack in zip(self.servers, "abb", strict=True):
            meros(self.one, f"agent label {host.address} rack={rack}")
        self.shell(f"{BUSYBOX} --nodes 2 --spread --same rack --name near -- true")
        self.assertEqual(self.hosts_of("near"), {self.two.address, self.three.address})

    def hosts_of(self, job):
        run = json.loads(self.shell(f"meros job wait {job} --json"))
        return {it["host"] for it in run["attempts"] if it.get("host")}

    def take_turns(self):
        gang = f"{BUSYBOX} --no-wait --nodes 2 --cpus {CPUS} --time-limit 10m --name"
        self.shell(f"{gang} first -- sleep 999")
        wait_for("the first gang", lambda: len(json.loads(self.shell("meros task list --json"))) == 2)
        self.shell(f"{gang} second -- true", "bob")
        wait_for("its place", lambda: "in the queue" in self.shell("meros job why second"))
        self.assertRegex(self.shell("meros job why second"), r"number 1 in the queue.*within 0:(09|10):")
        # The first gang and what is held for the second add up to more.
        meros(self.one, f"namespace update lab --quota cpus:{3 * CPUS}")
        self.assertEqual(self.shell(f"{BUSYBOX} --cpus {CPUS} --time-limit 1m -- echo between").split(), ["between"])
        meros(self.one, "priority set urgent 100 --preempt")
        meros(self.one, "namespace update lab --priority-classes urgent")
        self.shell(f"timeout 120 {BUSYBOX} --nodes 3 --cpus {CPUS} --priority-class urgent -- true")
        self.shell("meros job remove first --force; meros job wait second")

    def share_fairly(self):
        self.shell(f"for it in $(seq 30); do sbatch -c {CPUS} -o /dev/null --wrap 'sleep 3'; done")
        self.shell(f"srun -c {CPUS} true", "bob")
        self.assertGreater(len(self.shell("squeue -h -t PD").splitlines()), 6)
        self.shell("scancel -u ann")
        self.begin("ended", "timeout 600 srun -J ended sleep 999 & until squeue -h -t R | grep ended; do sleep 0.2; done; kill $!; wait $!")
        self.assertIn("is being stopped", self.end_of("ended"))
        wait_for("an empty queue", lambda: not self.shell("squeue -h"))

    def run_mpi_and_submitit_through_a_failover(self):
        self.begin("mpi", "meros job run --nodes 3 --tasks-per-node 2 --spread --mem 512m --workdir $HOME -- mpirun python3 allreduce.py")
        self.begin("submitit", f"{PROGRAMS}/submitit/bin/python -u with_submitit.py")
        wait_for("MPI's start", lambda: any(it in self.login.log("mpi") for it in ("ready", "code")))
        self.continue_after_a_failover()
        self.assertRegex(self.end_of("mpi"), "(?s)sum 15 on 3.*code 0")
        expected = ["slurm", "2001", "[4, 9, 16]", "FailedJobError", "[(0, 4), (1, 4), (2, 4), (3, 4)]", "2", "code 0"]
        self.assertEqual(self.end_of("submitit").splitlines(), expected)

    def continue_after_a_failover(self):
        wait_for("a job that waits", (self.home() / "waits").exists)
        self.fail_over()
        self.shell("squeue; touch go")

    def end_of(self, name):
        wait_for(f"the end of {name}", lambda: "code " in self.login.log(name), patience=400)
        return self.login.log(name)

    def account(self):
        lines = {it["user"]: it for it in csv.DictReader(self.shell("meros usage --csv --by user").splitlines())}
        self.assertGreater(float(lines["lab/ann"]["cpu_hours"]), 3 * CPUS * 3 / 3600)
        self.assertGreater(float(lines["lab/ann"]["used_cpu_hours"]), 0)
        self.assertLess(float(lines["lab/bob"]["cpu_hours"]), float(lines["lab/ann"]["cpu_hours"]))

    def fetch_without_the_host(self):
        (address,) = self.hosts_of("counts")
        self.shell(f"{BUSYBOX} --no-wait --name whole --nodes 3 --spread -- sleep 999")
        wait_for("the gang", lambda: "3 running" in self.shell("meros job why whole"))
        next(it for it in self.servers if it.address == address).switch_off()
        self.assertEqual(self.shell("meros job fetch counts --to results >&2; cat results/count").split(), ["300000"])
        self.assertIn("main", self.shell("meros job logs counts"))
        wait_for("the gang's end", lambda: "presumed dead" in self.shell("meros job why whole"))

    @long_test
    def test_training_resumes_from_its_checkpoint_after_a_host_loses_power(self):
        with self.logs_on_failure():
            self.set_up_lab()
            options = "--name train --nodes 2 --spread --mem 2g --upload . --output model.txt"
            self.begin("train", f"cd training; meros job run {options} -- {PROGRAMS}/torch/bin/torchrun train.py $HOME")
            wait_for("a checkpoint", lambda: (self.home() / "checkpoint.pt").exists() or "code" in self.login.log("train"))
            self.fail_over()
            eventually(self.one, f"[ $({MEROS} agent list | grep -c ' active ') = 3 ]")
            next(it for it in self.servers[::-1] if it.run("pgrep -f '[t]orchrun' || :")).switch_off()
            self.assertRegex(self.end_of("train"), "(?s)from step 0 with 2 ranks.*from step 50 with 2 ranks.*code 0")
            self.assertEqual(self.shell("meros job fetch train >&2; cat model.txt"), "3.0 1.0")

    @long_test
    def test_dask_and_snakemake_submit_their_jobs(self):
        with self.logs_on_failure():
            self.set_up_lab()
            self.begin("dask", f"{PROGRAMS}/tools/bin/python with_dask.py")
            self.continue_after_a_failover()
            self.assertRegex(self.end_of("dask"), "(?s)sum 5050.*code 0")
            wait_for("the end of its workers", lambda: not self.shell("squeue -h"))
            self.shell("rm go waits")
            self.begin("snakemake", f"{PROGRAMS}/tools/bin/snakemake --executor slurm --jobs 3 --default-resources runtime=10")
            self.continue_after_a_failover()
            self.assertIn("code 0", self.end_of("snakemake"))
            self.assertEqual((self.home() / "total").read_text(), "1 2\n2 2\n3 2\n")
