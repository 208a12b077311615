"""Hosts that can be cut off, switched off and filled up. Knows nothing of Meros but its folder.

Each has its own network, processes, cgroups, name and boot id, and an ext4 disk at /var/lib/meros, which also has
root's home and the changes to /etc. The test is on their switch, at CLIENT. `run` has put all of it into new namespaces.
"""

from __future__ import annotations

import contextlib
import fcntl
import glob
import os
import shlex
import signal
import struct
import subprocess
import time
import uuid
from collections.abc import Iterator
from pathlib import Path

CLIENT = "10.0.0.100"
OWN = "/var/lib/meros/.host"
DISK_BYTES = 1 << 30
# EXT4_IOC_SHUTDOWN, and its flag that drops all that wasn't synced.
SHUT_DOWN, WITHOUT_FLUSH = 0x8004587D, 2
# Programs with these variables read the offset of their clock from /etc/faketimerc, once a second.
SHIFTED_CLOCK = {
    "FAKETIME_DONT_FAKE_MONOTONIC": "1",
    "FAKETIME_CACHE_DURATION": "1",
    "LD_PRELOAD": "".join(glob.glob("/usr/lib/*/faketime/libfaketimeMT.so.1")),
}
FAKETIME = " ".join(["env", *(f"{name}={value}" for name, value in SHIFTED_CLOCK.items())])


def shell(script: str) -> str:
    done = subprocess.run(["bash", "-ec", script], capture_output=True, text=True, check=False)
    assert done.returncode == 0, f"{script}\n{done.stderr}"
    return done.stdout


def cgroup_hierarchies() -> list[Path]:
    mounts = [line.split() for line in Path("/proc/mounts").read_text().splitlines()]
    # A new cpuset takes no process before it is configured, and Meros uses none.
    return [Path(it[1]) for it in mounts if it[2] in ("cgroup", "cgroup2") and "cpuset" not in it[3]]


class Lan:
    """A switch, and the names of its hosts."""

    def __init__(self, folder: Path, disk_bytes: int = DISK_BYTES) -> None:
        self.folder, self._disk_bytes = folder, disk_bytes
        self.hosts: list[Host] = []
        (folder / "hosts").write_text("127.0.0.1 localhost\n")
        (folder / "resolv.conf").write_text(f"nameserver {CLIENT}\n")
        shell(f"""
            ip link set lo up
            ip link add lan address 02:00:00:00:00:64 up type bridge
            ip address add {CLIENT}/24 dev lan
            mount --bind {folder}/hosts /etc/hosts
            mount --bind {folder}/resolv.conf /etc/resolv.conf""")

    def add(self, name: str, number: int) -> Host:
        host = Host(self.folder / name, number, self._disk_bytes)
        self.hosts.append(host)
        with (self.folder / "hosts").open("a") as names:
            names.write(f"{host.address} {name}\n")
        host.switch_on()
        return host

    def close(self) -> None:
        for host in self.hosts:
            host.switch_off()
        shell("ip link delete lan; umount /etc/hosts /etc/resolv.conf")


class Host:
    def __init__(self, folder: Path, number: int, disk_bytes: int) -> None:
        self.folder, self.name, self.number = folder, folder.name, number
        self.address = f"10.0.0.{number}"
        self.disk = folder / "disk"
        self.is_reachable = False
        self.reconnections = 0
        self._cgroups = [it / f"{folder.parent.name}-{self.name}" for it in cgroup_hierarchies()]
        self._services: dict[str, str] = {}
        self._processes: list[subprocess.Popen[bytes]] = []
        self._init = 0
        self.disk.mkdir(parents=True)
        shell(f"truncate --size {disk_bytes} {folder}/disk.img; mkfs.ext4 -q -m 0 {folder}/disk.img")

    def __repr__(self) -> str:
        return self.name

    def switch_on(self, is_cut_off: bool = False) -> None:
        """Boots, and starts the enabled services."""
        shell(f"mount -o loop,noinit_itable {self.folder}/disk.img {self.disk}")
        (self.folder / "boot_id").write_text(f"{uuid.uuid4()}\n")
        for group in self._cgroups:
            group.mkdir()
        boot = f"""
            {"; ".join(f"mount --bind {group} {group.parent}" for group in self._cgroups)}
            mount --bind {self.folder}/boot_id /proc/sys/kernel/random/boot_id
            mount -t tmpfs -o mode=755 run /run
            mount -t tmpfs shm /dev/shm
            mount -t tmpfs -o mode=755 lib /var/lib
            mkdir /var/lib/meros
            mount --bind {self.disk} /var/lib/meros
            mkdir -p {OWN}/etc {OWN}/work {OWN}/home
            mount -t overlay -o lowerdir=/etc,upperdir={OWN}/etc,workdir={OWN}/work etc /etc
            for file in hosts resolv.conf; do mount --bind {self.folder.parent}/$file /etc/$file; done
            # The other hosts' disks must be free when these are switched off.
            for disk in {self.folder.parent}/*/disk; do ! mountpoint -q $disk || umount $disk; done
            hostname {self.name}
            echo 0 >/proc/sys/net/ipv4/ip_forward
            echo booted
            while :; do sleep 1000 & wait; done"""
        namespaces = "--net --mount --uts --ipc --cgroup --pid --fork --kill-child --mount-proc"
        init = self._spawn(f"unshare {namespaces} bash -ec {shlex.quote(boot)}", subprocess.PIPE)
        line = init.stdout.readline()
        assert line == b"booted\n", line
        self._init = int(Path(f"/proc/{init.pid}/task/{init.pid}/children").read_text())
        shell(f"ip link add {self.name} up type veth peer eth0 address 02:00:00:00:00:{self.number:02x} netns {self._init}")
        self.run(f"""
            ip link set lo up
            ip link set eth0 up
            ip address add {self.address}/24 dev eth0
            ip route add default via {CLIENT}""")
        if not is_cut_off:
            self.reconnect()
        self.start_enabled()

    def start_enabled(self) -> None:
        for name, command in self._services.items():
            self.start(name, command)

    def switch_off(self) -> None:
        """Cuts the power: no connection is closed, and what wasn't synced is lost."""
        if not self._init:
            return
        self.is_reachable = False
        shell(f"ip link delete {self.name}")
        disk = os.open(self.disk, os.O_RDONLY)
        fcntl.ioctl(disk, SHUT_DOWN, struct.pack("I", WITHOUT_FLUSH))
        os.close(disk)
        os.kill(self._init, signal.SIGKILL)
        # nsenter stops when its child is stopped, and then keeps the host from ending.
        for process in self._processes:
            process.send_signal(signal.SIGCONT)
        while self._processes:
            self._processes.pop().communicate()
        self._init = 0
        shell(f"umount {self.disk}")
        for group in self._cgroups:
            remove_cgroup(group)

    def reimage(self) -> None:
        """Boots from an empty disk. The enabled services stay, as with cloud-init."""
        self.switch_off()
        shell(f"mkfs.ext4 -q -F -m 0 {self.folder}/disk.img")
        self.switch_on()

    def renumber(self, number: int) -> None:
        """Gives it another address from its next boot on."""
        names = self.folder.parent / "hosts"
        names.write_text(names.read_text().replace(f"{self.address} {self.name}\n", f"10.0.0.{number} {self.name}\n"))
        self.number, self.address = number, f"10.0.0.{number}"

    def copy_from(self, original: Host) -> None:
        """Switches it off, and gives it the disk and the services of a host that is off too."""
        self.switch_off()
        shell(f"cp --sparse=always {original.folder}/disk.img {self.folder}/disk.img")
        self._services = dict(original._services)

    def cut_off(self) -> None:
        """Drops all packets at the switch. The host's link stays up."""
        self.is_reachable = False
        shell(f"ip link set {self.name} nomaster")

    def reconnect(self) -> None:
        shell(f"ip link set {self.name} master lan")
        self.reconnections += 1
        self.is_reachable = True

    def fill_disk(self) -> None:
        with (self.disk / "filler").open("wb", buffering=0) as filler:
            size, step = 0, DISK_BYTES
            while step >= 4096:
                try:
                    os.posix_fallocate(filler.fileno(), size, step)
                    size += step
                except OSError:
                    step //= 2
        assert os.statvfs(self.disk).f_bavail == 0

    @contextlib.contextmanager
    def stalled_disk(self) -> Iterator[None]:
        """All writes wait meanwhile."""
        shell(f"fsfreeze --freeze {self.disk}")
        try:
            yield
        finally:
            shell(f"fsfreeze --unfreeze {self.disk}")

    @contextlib.contextmanager
    def deaf_to(self, other: Host) -> Iterator[None]:
        """Breaks only the link between the two hosts."""
        chain = f"type filter hook prerouting priority -500; ip saddr {other.address} drop;"
        self.run(f"nft 'table ip deaf {{ chain arrivals {{ {chain} }}; }}'")
        try:
            yield
        finally:
            self.run("nft delete table ip deaf")

    def limit(self, memory_bytes: int, processes: int) -> None:
        """Makes the host smaller than the machine, until it is switched off."""
        limits = {"memory.limit_in_bytes": memory_bytes, "memory.max": memory_bytes, "pids.max": processes}
        files = [group / name for group in self._cgroups for name in limits if (group / name).exists()]
        assert len(files) == 2, f"the host needs the cgroup controllers memory and pids: {files}"
        for file in files:
            file.write_text(str(limits[file.name]))

    def free_disk(self) -> None:
        (self.disk / "filler").unlink()

    def enable(self, name: str, command: str) -> None:
        """Starts a command now and at each boot."""
        self._services[name] = command
        self.start(name, command)

    def disable_all(self) -> None:
        self._services.clear()

    def start(self, name: str, command: str) -> None:
        """Starts a command in the background. Its process id is in /run/NAME.pid."""
        with (self.folder / f"{name}.log").open("ab") as log:
            self._spawn(self._enter(f"echo $$ >/run/{name}.pid; exec {command}"), log.fileno())

    def stop(self, name: str, signal_name: str = "TERM") -> None:
        self.run(f"""
            pid=$(cat /run/{name}.pid)
            kill -{signal_name} $pid
            while grep -qs '^State:.[^Z]' /proc/$pid/status; do sleep 0.05; done""")

    def children(self, name: str) -> dict[str, str]:
        """The process ids of a command's children, by their last argument."""
        lines = self.run(f"""
            for pid in $(cat /proc/$(cat /run/{name}.pid)/task/*/children); do
                echo "$(tr '\\0' '\\n' </proc/$pid/cmdline | tail -n 1) $pid"
            done""")
        return dict(line.rsplit(" ", 1) for line in lines.splitlines())

    def run(self, script: str) -> str:
        return shell(self._enter(script))

    def log(self, name: str) -> str:
        return (self.folder / f"{name}.log").read_text(errors="replace")

    def logs(self) -> dict[str, str]:
        return {f"{self.name} {it.stem}": self.log(it.stem) for it in sorted(self.folder.glob("*.log"))}

    def _enter(self, script: str) -> str:
        environment = f"env --ignore-environment PATH={shlex.quote(os.environ['PATH'])} HOME={OWN}/home"
        return f"nsenter --target {self._init} --all {environment} bash -ec {shlex.quote(script)}"

    def _spawn(self, command: str, output: int) -> subprocess.Popen[bytes]:
        join = "; ".join(f"echo $$ >{group}/cgroup.procs" for group in self._cgroups)
        environment = {"PATH": os.environ["PATH"]}
        line = ["bash", "-ec", f"{join}; exec {command}"]
        process = subprocess.Popen(line, stdin=subprocess.DEVNULL, stdout=output, stderr=subprocess.STDOUT, env=environment)
        self._processes.append(process)
        return process


def remove_cgroup(group: Path) -> None:
    """The kernel needs a moment after the last process has ended."""
    deadline = time.monotonic() + 10
    while group.exists():
        assert time.monotonic() < deadline, f"{group} is still in use"
        for folder, _, _ in os.walk(group, topdown=False):
            with contextlib.suppress(OSError):
                os.rmdir(folder)
        time.sleep(0.01)
