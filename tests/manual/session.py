"""Runs the steps of one page in one shell. pages.py starts this on a host of its own: session.py PAGE."""

import os
import re
import select
import subprocess
import sys
import time
from pathlib import Path

import page
import shown

COMMAND_SECONDS = 120
# Commands that keep their terminal.
SERVER = re.compile(
    r"(?:\w+=\S+ +)*(?:meros|cargo run --) "
    r"(?P<role>dev(?= |$)|init(?= --foreground)|(?:master|agent|marathon|batch|gateway)(?= *(?:$|-|#|\\)))"
)


class Shell:
    """A bash that keeps its variables from one command to the next."""

    def __init__(self, state: Path) -> None:
        self.state, self.count = state, 0
        # What the commands since the last hidden one have printed, for `printed`.
        self.printed, self.is_in_block = state / "printed", False
        self.bash = subprocess.Popen(["bash"], stdin=subprocess.PIPE, stdout=subprocess.PIPE, bufsize=0)
        self.call("source /dev/stdin <<'HELPERS'\n" + (Path(__file__).parent / "helpers.sh").read_text() + "HELPERS")

    def call(self, script: str) -> int | None:
        """Returns the exit code, or None if the script doesn't end in time."""
        assert self.bash.stdin and self.bash.stdout
        self.bash.stdin.write(f"{script}\necho $?\n".encode())
        if not select.select([self.bash.stdout], [], [], COMMAND_SECONDS)[0]:
            return None
        return int(self.bash.stdout.readline() or -1)

    def run(self, command: page.Command) -> None:
        self.count += 1
        script, output = self.state / f"{self.count}.sh", self.state / f"{self.count}.out"
        if server := SERVER.match(command.text):
            script.write_text(re.sub(r" +#.*", "", command.text) + " &\n" + f"started {server['role']} {output}\n")
        else:
            script.write_text(command.text + "\n")
        code = self.call(f"source {script} >{output} 2>&1 </dev/null")
        # A server may print more after it listens.
        deadline = time.monotonic() + (30 if server and code == 0 else 0)
        while (lacking := shown.missing(command.shown, read(output), command.varying)) and time.monotonic() < deadline:
            time.sleep(0.1)
        if code != 0:
            how = "doesn't end" if code is None else f"exits with {code}"
            raise page.PageError(command.line, f"`{command.text}` {how}:\n{read(output)}")
        if lacking:
            lines = "\n".join(lacking)
            raise page.PageError(command.line, f"`{command.text}` doesn't print\n{lines}\nbut\n{read(output)}")
        if not command.is_hidden:
            self.printed.write_text((read(self.printed) if self.is_in_block else "") + read(output))
        self.is_in_block = not command.is_hidden


def read(file: Path) -> str:
    return file.read_text(errors="replace") if file.exists() else ""


def main(file: Path) -> int:
    state = Path(os.environ["STATE"])
    shell, code = Shell(state), 0
    try:
        for step in page.read(file.read_text()):
            if isinstance(step, page.File):
                Path(step.name).write_text(step.text)
            else:
                shell.run(step)
    except page.PageError as error:
        print(f"{file.name}:{error}")
        for log in sorted(state.glob("*.log")):
            print(f"-- the end of {log.name}", *read(log).splitlines()[-15:], sep="\n")
        code = 1
    # In a new shell, because the page's may still be busy.
    if Shell(state).call("stop all") != 0:
        print(f"{file.name}: the cluster doesn't stop")
        code = 1
    return code


if __name__ == "__main__":
    sys.exit(main(Path(sys.argv[1])))
