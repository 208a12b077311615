"""Compares the output that a page shows with that of its command."""

import re

# What differs from run to run. A part of the shown text that matches a pattern stands for anything that does.
VARYING = [
    r"[0-9a-f]{8}(?:-[0-9a-f]{4}){3}-[0-9a-f]{12}",
    r"\d{4}-\d\d-\d\dT[\d:.]+Z",
    r"(?<![\d.])\d+\.\d+\.\d+(?![\d.])",
    r"(?<![\w.])\d+(?:\.\d)? m?s\b",
    r"\d{5,}",
    r"\s+",
]


def missing(shown: list[str], output: str, varying: list[str]) -> list[str]:
    """Returns the shown lines that the output lacks. It may have more lines, and another order."""
    left, lacking = [line.strip() for line in output.splitlines()], []
    for line in shown:
        pattern = pattern_of(line.strip(), varying + VARYING)
        found = next((it for it in left if re.fullmatch(pattern, it)), None)
        if found is None:
            lacking.append(line)
        else:
            left.remove(found)
    return lacking


def pattern_of(line: str, varying: list[str]) -> str:
    def part(found: re.Match[str]) -> str:
        if found.lastgroup:
            return f"(?:{varying[int(found.lastgroup[1:])]})"
        return ".*" if found[0] == "…" else re.escape(found[0])

    return re.sub("|".join([*(f"(?P<v{at}>{it})" for at, it in enumerate(varying)), "."]), part, line)
