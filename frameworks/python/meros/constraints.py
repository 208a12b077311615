"""Marathon's constraints, and the properties of agents that they check."""

from __future__ import annotations

import functools
import re
from collections import Counter
from collections.abc import Mapping
from dataclasses import dataclass

from .context import Json

_COMPARING = ("UNIQUE", "GROUP_BY", "MAX_PER")
_OPERATORS = ("IS", "CLUSTER", "LIKE", "UNLIKE", *_COMPARING)


@dataclass(frozen=True)
class Constraint:
    field: str
    operator: str
    argument: str

    @staticmethod
    @functools.lru_cache(maxsize=256)
    def parse(text: str) -> Constraint:
        field, operator, argument, *_ = [*text.split(":", 2), "", ""]
        operator = operator.upper()
        if operator not in _OPERATORS:
            raise ValueError(f"{text!r} is no constraint: write FIELD:OPERATOR[:VALUE] with one of {', '.join(_OPERATORS)}")
        if operator in ("IS", "LIKE", "UNLIKE", "MAX_PER") and not argument:
            raise ValueError(f"{text!r}: {operator} needs a value")
        if operator in ("GROUP_BY", "MAX_PER") and not re.fullmatch("[1-9][0-9]*", argument or "1"):
            raise ValueError(f"{text!r}: {operator} needs a number from 1")
        if operator.endswith("LIKE"):
            try:
                re.compile(argument)
            except re.error as error:
                raise ValueError(f"{text!r}: {error}") from None
        return Constraint("hostname" if field == "@hostname" else field, operator, argument)

    @property
    def compares(self) -> bool:
        """Whether it depends on where the other tasks are."""
        return self.operator in _COMPARING or (self.operator == "CLUSTER" and not self.argument)

    def allows(self, fields: Mapping[str, str], others: Counter[str]) -> bool:
        """`others` counts the values of its field among the group's tasks."""
        value = fields.get(self.field)
        if value is None:
            return self.operator == "UNLIKE"
        match self.operator:
            case "LIKE" | "UNLIKE":
                return bool(re.fullmatch(self.argument, value)) == (self.operator == "LIKE")
            case "UNIQUE":
                return not others[value]
            case "MAX_PER":
                return others[value] < int(self.argument)
            case "GROUP_BY":
                return others[value] <= (min(others.values()) if len(others) >= int(self.argument or 1) else 0)
            case _:
                return value == self.argument if self.argument else not others or value in others


def fields_of(agent_info: Json) -> dict[str, str]:
    """Of Mesos's `AgentInfo` or `Offer`."""
    fields = {}
    for attribute in agent_info.get("attributes", []):
        if "text" in attribute:
            fields[attribute["name"]] = attribute["text"]["value"]
        elif "scalar" in attribute:
            fields[attribute["name"]] = f"{attribute['scalar']['value']:.3f}".rstrip("0").removesuffix(".")
    for name, part in agent_info.get("domain", {}).get("fault_domain", {}).items():
        fields[f"@{name}"] = part["name"]
    return fields | {"hostname": agent_info["hostname"]}
