"""Keeps the soak complete as commands are added."""

import re
import subprocess
import tempfile
import unittest
from pathlib import Path

from cluster import MEROS

HERE = Path(__file__).parent
# These share their verbs, and some are commands of their own too.
ALIKE = ("app", "pod", "group", "task")


def commands():
    """The words of each command that has no verbs below it."""
    with tempfile.TemporaryDirectory() as folder:
        subprocess.run([MEROS, "man", folder], check=True, capture_output=True)
        pages = [it.read_text().replace("\\-", "-") for it in Path(folder).iterdir()]
    return [re.search(r"SYNOPSIS\n\\fBmeros (.*?)\\fR", it)[1].split() for it in pages if ".SH SUBCOMMANDS" not in it]


class Steps(unittest.TestCase):
    def test_each_command_is_in_a_step_or_has_a_reason(self):
        files = [HERE / "load.py", HERE / "cluster.py", *HERE.glob("year/*.py"), *HERE.glob("year/errands/*.sh")]
        steps = "".join(file.read_text() for file in files).replace('", "', " ")
        excused = set(re.findall(r"(?m)^[a-z].*", (HERE / "year/not-drawn.txt").read_text()))
        known, missing = commands(), []
        for noun, *verbs in known:
            line = rf"(({'|'.join(ALIKE)}) )?{verbs[0]}" if noun in ALIKE else r" (-p \S+ )?".join([noun, *verbs])
            names = {" ".join([noun, *verbs]), *(verbs if noun in ALIKE else ())}
            if not names & excused and not re.search(rf"""(meros |"){line}[ ";\n]""", steps):
                missing.append(" ".join([noun, *verbs]))
        self.assertGreater(len(known), 200)
        self.assertEqual(missing, [])
        self.assertEqual(excused - {" ".join(it) for it in known}, set())
