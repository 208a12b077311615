"""Runs a page whose prompts name hosts, on those of tests/production. pages.py starts this: several_hosts.py PAGE."""

import os
import re
import shlex
import sys
import tempfile
import time
from pathlib import Path

import page
from hosts import Host, Lan, shell
from session import COMMAND_SECONDS, Session, read

SETUP = re.compile(r"meros (init|join)( |$)")
EVENT = re.compile(r"(switch_off|switch_on|reimage|copy_from|stop_roles|start_enabled)((?: node\d)+)")
READY = "Ctrl-C stops the roles"


class Hosts(Session):
    """Each command gets a new shell of root. A hidden one runs on the host of the command before it."""

    def __init__(self, lan: Lan, names: list[str]) -> None:
        super().__init__(lan.folder)
        self.hosts = {name: lan.add(name, int(name.removeprefix("node"))) for name in names}
        self.host = self.hosts[names[0]]
        self.members: set[str] = set()

    def execute(self, command: page.Command, script: Path, output: Path) -> int | None:
        self.host = self.hosts.get(command.host, self.host)
        text = command.text.removeprefix("sudo ")
        if event := EVENT.fullmatch(text):
            self.befall(event[1], *(self.hosts[name] for name in event[2].split()))
            return 0
        if elsewhere := re.match(r"on (node\d) ", text):
            self.host, text = self.hosts[elsewhere[1]], text[elsewhere.end() :]
        preamble = f"STATE={self.state}; source {shlex.quote(str(Path(__file__).with_name('helpers.sh')))}; cd"
        if SETUP.match(text) and self.host.name not in self.members:
            self.members.add(self.host.name)
            # The hosts have no systemd, and reach no registry.
            options = f"--foreground --agent-flag docker-registry={os.environ['MEROS_DOCKER_REGISTRY']}"
            script.write_text(f"{preamble}\nexec {text} {options} >{output}.all\n")
            self.host.enable("setup", f"bash {script}")
            return self.wait_for_setup(output)
        script.write_text(f"{preamble}\n{text}\n")
        code = int(self.host.run(f"set +e; timeout {COMMAND_SECONDS} bash {script} >{output} 2>&1 </dev/null; echo $?"))
        return None if code == 124 else code

    def befall(self, event: str, host: Host, *others: Host) -> None:
        if event == "reimage":
            host.disable_all()
            self.members.discard(host.name)
            (host.folder / "setup.log").write_text("")
        if event == "stop_roles":
            host.stop("setup")
        else:
            getattr(host, event)(*others)

    def wait_for_setup(self, output: Path) -> int | None:
        """Leaves in `output` what the command prints without --foreground."""
        deadline = time.monotonic() + COMMAND_SECONDS
        while time.monotonic() < deadline:
            printed, ready, _ = read(Path(f"{output}.all")).partition(READY)
            output.write_text(printed)
            if ready:
                return 0
            if re.search("(?m)^error: ", self.host.log("setup")):
                return 1
            time.sleep(0.1)
        return None


def main(file: Path) -> int:
    if os.getpid() != 1:
        sys.exit("only pages.py starts this script, in namespaces of its own")
    # The roles' users may not be able to enter the repository.
    binaries = file.parent / "home/target/debug"
    shell(f"mount --bind -o ro {shlex.quote(os.environ['BINARIES'])} {binaries}")
    os.environ["PATH"] = f"{binaries}:{os.environ['PATH']}"
    # The hosts' cgroups are named after this folder, so it differs in each run.
    lan = Lan(Path(tempfile.mkdtemp(prefix="meros-manual-", dir=file.parent)))
    try:
        steps = page.read(file.read_text())
        Hosts(lan, page.hosts_of(steps)).run_all(steps)
    except page.PageError as error:
        print(f"{file.name}:{error}")
        for host in lan.hosts:
            for name, log in host.logs().items():
                print(f"-- the end of {name}", *log.splitlines()[-15:], sep="\n")
        return 1
    finally:
        lan.close()
    return 0


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
