"""What the roles of a host use, as the kernel reports it, and whether that keeps growing."""

from __future__ import annotations

from collections import defaultdict

from cluster import SETUP
from hosts import Host

# Each is a command that prints a line for each entry.
KERNEL = {
    "nftables lines": "nft list ruleset",
    "routes and rules": "ip route show table all; ip rule",
    "links": "ip -oneline link",
    "mounts": "cat /proc/mounts",
    "cgroups": "find /sys/fs/cgroup -type d",
}
# What a figure may gain by chance, besides a quarter: the instances on a host vary, and logs are compacted in steps.
SLACK = {"memory, MB": 16, "disk, MB": 64, "descriptors": 32, "nftables lines": 200, "cgroups": 64}
USUAL_SLACK = 16


class Footprints:
    def __init__(self) -> None:
        self._series: dict[tuple[str, str], list[int]] = defaultdict(list)

    def sample(self, host: Host) -> None:
        roles = host.children(SETUP)
        # A gateway that was replaced may be ending.
        roles.pop("", None)
        if "agent" in roles:
            roles["launcher"] = host.run("cat /var/lib/meros/agent/launcher.pid").split()[0]
        for role, pid in roles.items():
            figures = host.run(f"""
                awk '/^RssAnon/ {{ print int($2 / 1024) }}' /proc/{pid}/status
                ls /proc/{pid}/fd | wc -l
                du -smx /var/lib/meros/{role} 2>/dev/null | cut -f 1""")
            for what, figure in zip(("memory, MB", "descriptors", "disk, MB"), figures.split(), strict=role != "launcher"):
                self._series[f"{host} {role}", what].append(int(figure))
        for what, command in KERNEL.items():
            self._series[f"{host} kernel", what].append(int(host.run(f"({command}) 2>/dev/null | wc -l")))

    def table(self) -> str:
        """The highest value in each third of the samples."""
        return "\n".join(f"{owner:20} {what:18} {peaks(values)}" for (owner, what), values in self._series.items())

    def growing(self) -> list[tuple[str, str]]:
        """Those whose last third is clearly above the others. Caches and histories have filled by then."""

        def grows(what: str, values: list[int]) -> bool:
            *earlier, last = peaks(values)
            return last > max(earlier) * 1.25 + SLACK.get(what, USUAL_SLACK)

        return [key for key, values in self._series.items() if grows(key[1], values)]


def peaks(values: list[int]) -> list[int]:
    return [max(values[len(values) * third // 3 : len(values) * (third + 1) // 3], default=0) for third in range(3)]
