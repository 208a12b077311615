"""What a task runs and needs, and its `TaskInfo`."""

from __future__ import annotations

from collections.abc import Callable, Mapping, Sequence
from dataclasses import dataclass, field

from .constraints import Constraint
from .context import Json

BRIDGE, HOST = "bridge", "host"


@dataclass(frozen=True)
class Check:
    """A command, or a port with or without an HTTP path. The agent ends the task after `failures` in a row."""

    command: str | None = None
    port: int | None = None
    path: str | None = None
    interval: float = 10
    timeout: float = 10
    grace: float = 60
    failures: int = 3

    def __post_init__(self) -> None:
        _check_types(self, _is_text, "a text", "command", "path")
        _check_types(self, _is_amount, "a number from 0", "interval", "timeout", "grace")
        _check_types(self, lambda it: type(it) is int and 0 < it < 65_536, "a whole number from 1 to 65535", "port", "failures")
        if (self.command is None) == (self.port is None):
            raise ValueError("a check has either a command or a port")

    def info(self) -> Json:
        kind: Json = {"type": "TCP", "tcp": {"port": self.port}}
        if self.command is not None:
            kind = {"type": "COMMAND", "command": {"value": self.command}}
        elif self.path is not None:
            kind = {"type": "HTTP", "http": {"port": self.port, "path": self.path}}
        times = {"delay_seconds": 0, "interval_seconds": self.interval, "timeout_seconds": self.timeout, "grace_period_seconds": self.grace}
        return kind | times | {"consecutive_failures": self.failures}


@dataclass(frozen=True)
class Task:
    command: str | Sequence[str] | None = None
    """A line for the shell, or a program with its arguments. `None`: the image's own."""
    image: str | None = None
    cpus: float = 0.1
    mem: float = 128
    """In MiB, as is `disk`."""
    disk: float = 0
    env: Mapping[str, str] = field(default_factory=dict)
    secrets: Mapping[str, str] = field(default_factory=dict)
    """The name of a secret, or `config:NAME`, for each variable. A key with a `/` is a file."""
    volumes: Mapping[str, str] = field(default_factory=dict)
    """The name of one of the cluster's volumes for each path."""
    networks: Sequence[str] = ()
    """Networks of the cluster, or only `bridge` or `host`. Default for an image: the namespace's default network."""
    aliases: Sequence[str] = ()
    """Its names in DNS, beside that of its group."""
    constraints: Sequence[str] = ()
    """As in Marathon: `hostname:UNIQUE`, `rack:LIKE:r[12]`."""
    check: Check | None = None
    identity: str | None = None
    priority_class: str | None = None
    user: str | None = None
    labels: Mapping[str, str] = field(default_factory=dict)
    stop_grace: float | None = None
    """The seconds from SIGTERM to SIGKILL."""

    def __post_init__(self) -> None:
        # The masters would refuse the whole call that launches it, with all other tasks.
        _check_types(self, _is_text, "a text", "image", "identity", "priority_class", "user")
        _check_types(self, lambda it: _is_text(it) or _are_texts(it), "a text or a list of texts", "command")
        _check_types(self, _are_texts, "a list of texts", "networks", "aliases", "constraints")
        _check_types(self, _maps_texts, "a dict of texts", "env", "secrets", "volumes", "labels")
        _check_types(self, _is_amount, "a number from 0", "cpus", "mem", "disk", "stop_grace")
        _check_types(self, lambda it: isinstance(it, Check), "a Check", "check")
        if not self.command and not self.image:
            raise ValueError("a task needs a command or an image")
        if self.cpus < 0.001 or self.mem < 1:
            raise ValueError("a task needs at least 0.001 cpus and 1 MiB of mem")
        if len(self.networks) > 1 and {BRIDGE, HOST} & set(self.networks):
            raise ValueError("a task on the network of the host or its bridge can have no other")
        for constraint in self.constraints:
            Constraint.parse(constraint)

    @property
    def needs(self) -> dict[str, float]:
        return {name: amount for name, amount in (("cpus", self.cpus), ("mem", self.mem), ("disk", self.disk)) if amount}

    def info(self, name: str, task_id: str, agent_id: str, resources: list[Json], default_network: str = "default") -> Json:
        """Mesos's `TaskInfo`. `resources` come from `Offer.take`."""
        info = {"name": name, "task_id": {"value": task_id}, "agent_id": {"value": agent_id}, "resources": resources}
        info["command"] = self._command()
        if container := self._container(self.networks or [default_network if self.image else HOST]):
            info["container"] = container
        labels = {**self.labels, "MEROS_TASK_IDENTITY": self.identity, "MEROS_PRIORITY_CLASS": self.priority_class}
        if self.aliases:
            labels["MEROS_DNS_ALIASES"] = ",".join(self.aliases)
        if any(value is not None for value in labels.values()):
            info["labels"] = {"labels": [{"key": key, "value": value} for key, value in labels.items() if value is not None]}
        if self.check:
            info["health_check"] = self.check.info()
        if self.stop_grace is not None:
            info["kill_policy"] = {"grace_period": {"nanoseconds": round(self.stop_grace * 1e9)}}
        return info

    def _command(self) -> Json:
        command: Json = {"shell": isinstance(self.command, str)}
        if isinstance(self.command, str):
            command["value"] = self.command
        elif self.command and self.image:
            command["arguments"] = list(self.command)
        elif self.command:
            command |= {"value": self.command[0], "arguments": list(self.command)}
        variables: list[Json] = [{"name": name, "value": value} for name, value in self.env.items() if name not in self.secrets]
        variables += [{"name": name, "type": "SECRET", "secret": _secret(it)} for name, it in self.secrets.items() if "/" not in name]
        if variables:
            command["environment"] = {"variables": variables}
        if self.user and not self.image:
            command["user"] = self.user
        return command

    def _container(self, networks: Sequence[str]) -> Json:
        files = ((path, name) for path, name in self.secrets.items() if "/" in path)
        volumes = [_volume(path, "RO", {"type": "SECRET", "secret": _secret(name)}) for path, name in files]
        for path, name in self.volumes.items():
            volumes.append(_volume(path, "RW", {"type": "DOCKER_VOLUME", "docker_volume": {"driver": "meros", "name": name}}))
        mode = {HOST: "HOST", BRIDGE: "BRIDGE"}.get(networks[0], "USER")
        of_cluster = {"labels": [{"key": "MEROS_CLUSTER_NETWORK", "value": "true"}]}
        infos = [{"name": name, "labels": of_cluster} for name in networks if mode == "USER"]
        if self.image:
            docker = {"image": self.image, "network": mode, "parameters": [{"key": "user", "value": self.user}] if self.user else []}
            return {"type": "DOCKER", "docker": docker, "volumes": volumes, "network_infos": infos}
        if mode == "BRIDGE":
            infos = [{"name": "mesos-bridge"}]
        return {"type": "MESOS", "volumes": volumes, "network_infos": infos} if volumes or infos else None


def _secret(name: str) -> Json:
    return {"type": "REFERENCE", "reference": {"name": name}}


def _volume(path: str, mode: str, source: Json) -> Json:
    return {"container_path": path, "mode": mode, "source": source}


def _check_types(owner: Task | Check, is_right: Callable[[Json], bool], expected: str, *names: str) -> None:
    for name in names:
        value, is_optional = getattr(owner, name), getattr(type(owner), name, "") is None
        if not (is_right(value) or (value is None and is_optional)):
            raise TypeError(f"{name} must be {expected}, but is {value!r:.80}")


def _is_text(value: object) -> bool:
    """Half of a surrogate pair, as in an undecodable file name, has no UTF-8."""
    return isinstance(value, str) and value.encode(errors="replace").decode() == value


def _are_texts(value: object) -> bool:
    return isinstance(value, list | tuple) and all(map(_is_text, value))


def _maps_texts(value: object) -> bool:
    return isinstance(value, Mapping) and _are_texts([*value, *value.values()])


def _is_amount(value: object) -> bool:
    return isinstance(value, int | float) and not isinstance(value, bool) and 0 <= value < 1e9
