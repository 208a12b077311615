"""Jobs of a team's members, and GPUs, on a cluster made by `meros init`.

The GPUs are device files without a driver: opening one fails with "No such device" if it is allowed, and else earlier.
"""

from __future__ import annotations

import json
import shutil
import unittest

from cluster import MEROS, kill, wait_for
from test_hosts import OPTIONS
from test_images import IMAGES, WithMember
from test_setup import eventually, meros, tasks

DRIVER = "/var/lib/meros/driver"
NVIDIA = f"""---
cdiVersion: 0.5.0
containerEdits:
  deviceNodes:
  - path: /dev/nvidiactl
    hostPath: {DRIVER}/nvidiactl
  env:
  - NVIDIA_VISIBLE_DEVICES=void
  hooks:
  - args: [nvidia-cdi-hook, update-ldcache, --folder, /usr/lib64]
    hookName: createContainer
    path: /usr/bin/nvidia-cdi-hook
  mounts:
  - containerPath: /usr/lib64/libcuda.so.550.54.15
    hostPath: {DRIVER}/libcuda.so.550.54.15
    options: [ro, nosuid, nodev, bind]
devices:
- containerEdits:
    deviceNodes:
    - {{path: /dev/nvidia0, hostPath: {DRIVER}/nvidia0}}
  name: "0"
- containerEdits:
    deviceNodes:
    - {{path: /dev/nvidia1, hostPath: {DRIVER}/nvidia1}}
  name: "1"
- containerEdits:
    deviceNodes:
    - {{path: /dev/nvidia0, hostPath: {DRIVER}/nvidia0}}
  name: GPU-8f6c4d1e-3a52-9b07-c4e1-5d2f7a90b318
- containerEdits:
    deviceNodes:
    - {{path: /dev/nvidia0, hostPath: {DRIVER}/nvidia0}}
    - {{path: /dev/nvidia1, hostPath: {DRIVER}/nvidia1}}
  name: all
kind: nvidia.com/gpu
"""
AMD_NODES = [{"path": f"/dev/{it}", "hostPath": f"{DRIVER}/{it}", "type": "c", "permissions": "rw"} for it in ("renderD128", "kfd")]
AMD = {
    "cdiVersion": "0.6.0",
    "kind": "amd.com/gpu",
    "devices": [{"name": name, "containerEdits": {"deviceNodes": AMD_NODES}} for name in ("0", "all")],
    "containerEdits": {},
}
OPENS = 'for it in {}; do if cat $it 2>&1 | grep -q "No such device"; then basename $it; fi; done'
IN_IMAGE = OPENS.format("/dev/nvidia* /dev/kfd /dev/renderD*")
ON_HOST = OPENS.format(f"{DRIVER}/*")


class Training(WithMember):
    def test_tasks_get_gpus_of_their_own_and_runs_outlast_failovers(self):
        with self.logs_on_failure():
            self.set_up_team("--allow host")
            self.use_input_and_terminal()
            self.install_gpus()
            self.keep_gpus_apart()
            self.share_gpus_among_steps()
            self.leave_room_for_gpus()
            self.run_through_a_failover()

    @unittest.skipUnless(shutil.which("dockerd"), "needs Docker")
    def test_a_docker_container_gets_its_own_gpu(self):
        with self.logs_on_failure():
            self.one.start("daemon", "dockerd --data-root /var/lib/meros/.host/docker")
            eventually(self.one, f"docker load -i {IMAGES}/busybox.tar")
            self.install(self.one, "nvidia.yaml", NVIDIA, "nvidia0 nvidia1 nvidiactl")
            self.init(self.one, f"{OPTIONS} --agent-flag containerizers=mesos,docker")
            meros(self.one, "app run --name serve --gpus 1 busybox sleep 9999")
            self.assertEqual(self.one.run("docker ps --format {{.Image}}").count("busybox"), 1)
            found = meros(self.one, f"job run --gpus 1 --image busybox -- sh -c 'cat /usr/lib64/libcuda.so.1; {IN_IMAGE}'")
            self.assertEqual(found.split(), ["driver", "nvidia1", "nvidiactl"])
            self.one.run(f"docker load -i {IMAGES}/redis.tar")
            self.pass_input_through_the_entrypoint(self.one)

    def pass_input_through_the_entrypoint(self, host):
        """That of the image puts `redis-server` before an option, and `-` reads the settings from the input."""
        refusal = host.run(f"echo 'no such setting' | {MEROS} job run -i --image redis -- - 2>&1 || :")
        self.assertRegex(refusal, "(?s)FATAL CONFIG FILE ERROR.*no such setting")

    def job(self, options, script):
        return self.laptop.run(f"{MEROS} job run {options} -- sh -c '{script}'").split()

    def use_input_and_terminal(self):
        for image in ("", "--image busybox --user 1234"):
            line = f"printf 'b\\na\\n' | {MEROS} job run -i {image} --workdir /etc -- sh -c 'sort; pwd; exit 3' || echo $?"
            self.assertEqual(self.laptop.run(line).split(), ["a", "b", "/etc", "3"])
            self.assertIn("/dev/pts/", self.laptop.run(f"script -qec '{MEROS} job run -it {image} -- tty' /dev/null </dev/null"))
        self.pass_input_through_the_entrypoint(self.laptop)
        found = self.job("--image busybox --user 1234 --shm-size 100m --disk 10m", "id -u; df -k /dev/shm")
        self.assertLessEqual({"1234", "102400"}, set(found))
        saves = 'trap "echo saved; exit 0" TERM; sleep 99 & wait'
        self.assert_member_is_refused(f"job run --image busybox --time-limit 5s -- sh -c '{saves}'", "saved.*time limit")
        self.assert_member_is_refused(f"job run -i --image busybox --time-limit 8s -- sh -c '{saves}' </dev/null", "saved.*time limit")

    def install(self, host, file, text, devices):
        (self.lan.folder / file).write_text(text)
        host.run(f"""
            mkdir -p {DRIVER} /etc/cdi; cd {DRIVER}; cp {self.lan.folder}/{file} /etc/cdi
            minor=0; for name in {devices}; do mknod -m 666 $name c 60 $((minor++)); done
            echo driver >libcuda.so.550.54.15; ln -s libcuda.so.550.54.15 libcuda.so.1""")

    def install_gpus(self):
        self.install(self.one, "nvidia.yaml", NVIDIA, "nvidia0 nvidia1 nvidiactl")
        self.install(self.two, "amd.json", json.dumps(AMD), "renderD128 kfd")
        for host in (self.one, self.two):
            kill(host, "agent")
        wait_for("three GPUs", lambda: self.gpus() == 3)

    def gpus(self):
        return sum(it["resources"].get("gpus", 0) for it in json.loads(meros(self.one, "agent list --json")))

    def keep_gpus_apart(self):
        one, two = (f"--constraint node.hostname=={it.address}" for it in (self.one, self.two))
        found = self.job(f"--gpus 1 {two} --image busybox", f"echo $MEROS_GPUS; {IN_IMAGE}")
        self.assertEqual(found, ["amd.com/gpu=0", "kfd", "renderD128"])
        self.assertEqual(self.job("--gpus 2 --image busybox", "cat /usr/lib64/libcuda.so.1"), ["driver"])
        self.member(f"app run --name serve --gpus 1 {one} --stop-grace-period 0s busybox sleep 9999")
        before = tasks(self.laptop, "serve")
        kill(self.one, "agent")
        self.assertEqual(self.job(f"--gpus 1 {one} --image busybox", IN_IMAGE), ["nvidia1", "nvidiactl"])
        self.assertEqual(self.job(f"--gpus 1 {one}", ON_HOST), ["nvidia1", "nvidiactl"])
        self.assertEqual(self.job(one, ON_HOST), [])
        self.assertEqual(self.job(f"{one} --image busybox", IN_IMAGE), [])
        self.assertEqual(eventually(self.laptop, f"{MEROS} exec serve -- sh -c '{IN_IMAGE}'").split(), ["nvidia0", "nvidiactl"])
        self.assertEqual(tasks(self.laptop, "serve"), before)
        self.member("app remove serve")

        def container(name):
            command = {"command": {"shell": f"{IN_IMAGE} >/tmp/opened; exec sleep 9999"}}
            image = {"kind": "DOCKER", "id": "busybox"}
            lifecycle = {"killGracePeriodSeconds": 0}
            return {"name": name, "image": image, "exec": command, "lifecycle": lifecycle, "resources": {"cpus": 0.1, "mem": 32, "gpus": 1}}

        self.write("pod.json", json.dumps({"id": "/shop/pair", "containers": [container("a"), container("b")]}))
        self.member("apply -f pod.json")
        ids = [it["id"] for it in json.loads(self.member("task list --json")) if "pair" in it["id"]]
        opened = [eventually(self.laptop, f"{MEROS} exec {it} -- grep 'nvidia[01]' /tmp/opened").strip() for it in ids]
        self.assertEqual(sorted(opened), ["nvidia0", "nvidia1"])
        self.member("pod remove pair")

    def share_gpus_among_steps(self):
        step = "srun --gres=gpu:1 sh -c 'touch began-$CUDA_VISIBLE_DEVICES; until [ -e began-0 -a -e began-1 ]; do sleep 0.1; done'"
        others = "srun --gres=none printenv CUDA_VISIBLE_DEVICES; srun --gpus 3 true || :"
        self.write("steps", f"#!/bin/sh\n{step} &\n{step}\nwait\n{others}\n")
        self.member("slurm sbatch --wait --gpus 2 --mem 256M --time 2 --output steps.out steps")
        self.assertRegex((self.folder / "steps.out").read_text(), "^\n.*Invalid generic resource")

    def leave_room_for_gpus(self):
        agents = json.loads(meros(self.one, "agent list --json"))
        cpus = agents[0]["resources"]["cpus"]
        self.member(f"job run --name greedy --cpus {cpus * 0.75} --no-wait -- true")
        eventually(self.laptop, f"{MEROS} job why greedy | grep 'kept for its free GPUs'")
        self.job(f"--gpus 2 --cpus {cpus / 2}", "true")
        self.member("job remove greedy --force")
        meros(self.one, "namespace update shop --quota 'cpus:1;mem:1024'")
        self.job("--image busybox", "true")
        self.member("app run --name small --stop-grace-period 0s --timeout 1m busybox sleep 9999")
        self.one.run(f"rm {DRIVER}/nvidia0")
        kill(self.one, "agent")
        wait_for("two GPUs", lambda: self.gpus() == 2)

    def run_through_a_failover(self):
        self.laptop.start("run", f"sh -c '{MEROS} job run --name once -- sh -c \"echo began; sleep 8; exit 7\"; echo code $?'")
        wait_for("its start", lambda: "began" in self.laptop.log("run"))
        for host in (self.one, self.two, self.three):
            kill(host, "batch")
            kill(host, "master")
        wait_for("its end", lambda: "code" in self.laptop.log("run"))
        self.assertRegex(self.laptop.log("run"), "(?s)began.*code 7")
        (run,) = json.loads(self.member("job history once --json"))
        self.assertEqual(self.laptop.log("run").count("began"), 1)
        self.assertIn("ci", run["submitter"])
