"""An offer, from which several tasks take their resources."""

from __future__ import annotations

from collections.abc import Mapping

from .context import Json


class Offer:
    """Resources of one agent. `message` is Mesos's `Offer`."""

    def __init__(self, message: Json) -> None:
        self.message = message
        self.id: str = message["id"]["value"]
        self.agent_id: str = message["agent_id"]["value"]
        self.hostname: str = message["hostname"]
        demands = (it["text"]["value"] for it in message.get("attributes", []) if it["name"] == "meros_demand")
        self.held_for: str | None = next(demands, None)
        plain = (it for it in message.get("resources", []) if "scalar" in it and "disk" not in it and "revocable" not in it)
        self._scalars = sorted(plain, key=lambda it: not it.get("reservations"))
        # In thousandths, as masters count.
        self._left = [round(it["scalar"]["value"] * 1000) for it in self._scalars]

    def take(self, needs: Mapping[str, float]) -> list[Json] | None:
        """Takes amounts such as `{"cpus": 0.5}` from what is left, reserved ones first. `None`: not all of them are there."""
        missing = {name: round(amount * 1000) for name, amount in needs.items()}
        taken, left = [], self._left.copy()
        for index, resource in enumerate(self._scalars):
            if amount := min(missing.get(resource["name"], 0), left[index]):
                missing[resource["name"]] -= amount
                left[index] -= amount
                taken.append(resource | {"scalar": {"value": amount / 1000}})
        if any(missing.values()):
            return None
        self._left = left
        return taken
