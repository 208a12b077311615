"""Two emulated machines with a cable between them, and no other network. Knows nothing of Meros."""

from __future__ import annotations

import base64
import contextlib
import socket
import subprocess
import time
from collections.abc import Iterator
from pathlib import Path

COMMAND_SECS = 1800
WAIT_SECS = 300

# Answers each line, a script in base64, with a line that has the exit code and the output in base64.
CONTROL = f"""
exec <>/dev/virtio-ports/control >&0
echo booted
while read -r script; do
    timeout {COMMAND_SECS} bash -eo pipefail -c "$(base64 --decode <<<"$script")" </dev/null >/run/output 2>&1
    echo "$? $(base64 --wrap 0 /run/output)"
done
"""
CONTROL_UNIT = """
[Unit]
After=multi-user.target
[Service]
User=root
ExecStart=/bin/bash /control
"""


def prepare(root: Path) -> None:
    """Adds what Debian's installer would, and the service that runs commands."""
    for path in ("etc/hostname", "var/lib/dbus/machine-id"):
        (root / path).unlink(missing_ok=True)
    files = {
        "control": CONTROL,
        "etc/systemd/system/control.service": CONTROL_UNIT,
        "etc/fstab": "/dev/vda / ext4 defaults 0 0\n",
        "etc/hosts": "127.0.0.1 localhost\n127.0.1.1 host-1 host-2\n",
        "etc/machine-id": "",
        "etc/resolv.conf": "",
    }
    for number in (1, 2):
        files[f"etc/systemd/network/{number}.network"] = (
            f"[Match]\nMACAddress=02:00:00:00:00:0{number}\n[Network]\nAddress=10.0.0.{number}/24\nLinkLocalAddressing=no\n"
        )
    for path, text in files.items():
        (root / path).write_text(text)
    (root / "etc/systemd/system/multi-user.target.wants/control.service").symlink_to("../control.service")
    subprocess.run(["chroot", root, "systemctl", "--root=/", "enable", "systemd-networkd"], check=True, capture_output=True)
    # The profiles of programs that aren't installed take a minute to compile.
    for profile in (root / "etc/apparmor.d").iterdir():
        if profile.is_file():
            profile.unlink()


class Machine:
    def __init__(self, root: Path, number: int, cable: socket.socket) -> None:
        self.name, self.address = f"host-{number}", f"10.0.0.{number}"
        self.console, disk = (root.with_name(f"{self.name}.{it}") for it in ("console", "disk"))
        subprocess.run(["mkfs.ext4", "-q", "-d", root, disk, "16G"], check=True, stdout=subprocess.DEVNULL)
        ours, theirs = socket.socketpair()
        ours.settimeout(COMMAND_SECS + 60)
        self._control = ours.makefile("rw")
        # The emulator translates code again for each address that it runs at, so every process gets the same addresses.
        kernel = "root=/dev/vda console=ttyS0 panic=-1 mitigations=off norandmaps init_on_alloc=0 loglevel=4"
        options = f"""
            -nodefaults -display none -cpu Nehalem -smp 1 -m 3G -serial file:{self.console}
            -kernel {root}/vmlinuz -initrd {root}/initrd.img -drive file={disk},format=raw,if=virtio,cache=unsafe
            -netdev socket,id=cable,fd={cable.fileno()} -device virtio-net,netdev=cable,mac=02:00:00:00:00:0{number},romfile=
            -chardev socket,id=control,fd={theirs.fileno()} -device virtio-serial -device virtserialport,chardev=control,name=control
            -device virtio-rng"""
        line = ["qemu-system-x86_64", *options.split(), "-append", f"{kernel} systemd.getty_auto=no systemd.hostname={self.name}"]
        with theirs, cable:
            self._qemu = subprocess.Popen(line, stdin=subprocess.DEVNULL, pass_fds=(cable.fileno(), theirs.fileno()))

    def switch_off(self) -> None:
        self._qemu.kill()
        self._qemu.wait()

    def begin_reboot(self) -> None:
        self._send("systemctl reboot")

    def wait_until_booted(self) -> None:
        while self._receive() != "booted":
            pass

    def attempt(self, script: str) -> tuple[bool, str]:
        """Whether the script has succeeded, and its output."""
        self._send(script)
        code, _, output = self._receive().partition(" ")
        assert code != "booted", f"{self.name} has crashed:\n{self._last_words()}"
        return code == "0", base64.b64decode(output).decode(errors="replace").strip()

    def run(self, script: str, patience: float = 0) -> str:
        deadline = time.monotonic() + patience
        while True:
            has_succeeded, output = self.attempt(script)
            if has_succeeded:
                return output
            assert time.monotonic() < deadline, f"{self.name}: {script}\n{output}"
            time.sleep(2)

    def eventually(self, script: str) -> str:
        return self.run(script, WAIT_SECS)

    def _send(self, script: str) -> None:
        print(base64.b64encode(script.encode()).decode(), file=self._control, flush=True)

    def _receive(self) -> str:
        with contextlib.suppress(TimeoutError):
            if line := self._control.readline():
                return line.strip()
        raise OSError(f"{self.name} doesn't answer:\n{self._last_words()}")

    def _last_words(self) -> str:
        return self.console.read_text(errors="replace")[-4000:]


@contextlib.contextmanager
def two_machines(root: Path) -> Iterator[list[Machine]]:
    """Boots two copies of a root directory. Their disks are put beside it."""
    prepare(root)
    with contextlib.ExitStack() as stack:
        machines = []
        for number, cable in enumerate(socket.socketpair(), 1):
            machines.append(Machine(root, number, cable))
            stack.callback(machines[-1].switch_off)
        for machine in machines:
            machine.wait_until_booted()
        yield machines
