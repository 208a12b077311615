"""Runs a script of the folder `errands`: commands that create something, check its effect, and remove it again."""

from __future__ import annotations

import os
import subprocess
import tempfile
from pathlib import Path

from cluster import MEROS, ROOT
from hosts import CLIENT
from year.world import World

HERE = Path(__file__).parent
ALL = sorted((HERE / "errands").glob("*.sh"))
# The exit code of a script whose check has failed.
NO_EFFECT = 3


def bears_faults(script: Path) -> bool:
    return "# Runs alone" not in script.read_text()


class Errand:
    def __init__(self, world: World, script: Path, webhook: str, is_disturbed: bool) -> None:
        self._script, self._is_disturbed = script, is_disturbed
        cluster = world.cluster
        self._folder = Path(tempfile.mkdtemp(prefix="errand-", dir=cluster.folder))
        agent, other = world.random.sample(cluster.agents, 2)
        name, count = f"e{world.random.getrandbits(24):06x}", world.random.randint(2, 3)
        drawn = {"N": name, "AGENT": agent.name, "OTHER": other.name, "COUNT": str(count)}
        world.note(f"# {script.name}: " + " ".join(f"{name}={value}" for name, value in drawn.items()))
        admin = cluster.environment("admin")
        # Only `meros` gets the shifted clock.
        self._environment = admin | drawn | {
            "LD_PRELOAD": "",
            "SHIFT": admin["LD_PRELOAD"],
            "PATH": "/usr/bin:/bin",
            "HOME": str(self._folder),
            "PROGRAM": str(MEROS),
            "EXAMPLES": str(ROOT / "examples"),
            "IMAGES": os.environ["MEROS_TEST_IMAGES"],
            "JOURNAL": str(world.journal),
            "WEBHOOK": webhook,
            "HERE": CLIENT,
            "GATEWAY": world.spared[0].address,
            "DISTURBED": "yes" if is_disturbed else "",
            **{f"TOKEN_{user}": cluster.environment(user)["MEROS_TOKEN"] for user in ("admin", "shop", "blog")},
        }
        self._process = self._start(str(script))

    def finish(self) -> None:
        """A command may fail during a fault. One that has succeeded must have had its effect."""
        code = self._process.wait()
        assert code == 0 or (self._is_disturbed and code != NO_EFFECT), f"{self._script.name}:\n{self._output()}"

    def clean_up(self) -> None:
        """After the recovery: removes what an interrupted script has left."""
        if self._process.returncode:
            assert self._start("clean_up").wait() == 0, f"{self._script.name}:\n{self._output()}"

    def _start(self, what: str) -> subprocess.Popen[bytes]:
        with (self._folder / "output").open("ab") as output:
            line = ["bash", str(HERE / "errand.sh"), what]
            return subprocess.Popen(line, cwd=self._folder, env=self._environment, stdin=subprocess.DEVNULL, stdout=output, stderr=output)

    def _output(self) -> str:
        return (self._folder / "output").read_text(errors="replace")[-3000:]
