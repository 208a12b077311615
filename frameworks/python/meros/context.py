"""Where the cluster is and who calls it, found as the command line finds them."""

from __future__ import annotations

import base64
import json
import os
import re
import time
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

Json = Any

DEFAULT_NAMESPACE = "default"
_PORT = 5050
_CLOCKS_DIFFER_BY = 30


@dataclass
class Context:
    """The masters' addresses, separated by commas, and the credential for them."""

    master: str = "127.0.0.1"
    token: str | None = field(default=None, repr=False)
    authority: str | None = field(default=None, repr=False)
    """The certificates of the cluster's authority, in PEM. Without them, those of the system are trusted."""
    namespace: str = DEFAULT_NAMESPACE
    password: str | None = field(default=None, repr=False)
    """`PRINCIPAL:SECRET`, for clusters without tokens."""
    task_file: Path | None = None
    """The file in which the agent renews the token of a task's identity."""

    def __post_init__(self) -> None:
        if self.namespace == DEFAULT_NAMESPACE and (own := re.match("mrt_([^_]+)_", self.token or "")):
            self.namespace = own[1]

    @classmethod
    def find(cls, name: str | None = None) -> Context:
        """The context `name` or `MEROS_CONTEXT`. Without one, variables override the current context or the task's identity."""
        variables = {key: value for key, value in os.environ.items() if value}
        stored = _stored_contexts()
        if name := name or variables.get("MEROS_CONTEXT"):
            return cls._stored(stored, name)
        if stored.get("current"):
            found = cls._stored(stored, stored["current"])
        elif path := variables.get("MEROS_TASK_CONTEXT"):
            found = cls(task_file=Path(variables.get("MESOS_SANDBOX", ""), path))
            found.renew()
        else:
            found = cls()
        # A credential is never sent to other addresses than its own.
        if variables.get("MEROS_MASTER", found.master) != found.master:
            found = cls(variables["MEROS_MASTER"])
        token, password = variables.get("MEROS_TOKEN", "").strip() or None, variables.get("MEROS_CREDENTIAL")
        if token or password:
            found = cls(found.master, token, found.authority, password=password)
        found.namespace = variables.get("MEROS_NAMESPACE", found.namespace)
        return found

    @classmethod
    def _stored(cls, stored: Json, name: str) -> Context:
        found = {"local": {"master": "127.0.0.1"}, **stored.get("contexts", {})}.get(name)
        if found is None:
            raise LookupError(f"there is no context {name}; `meros context list` lists them")
        password = None
        if path := found.get("credentialFile"):
            password = re.sub(r"[: \t]\s*", ":", Path(path).read_text("utf-8-sig").strip(), count=1)
        return cls(found["master"], found.get("token"), found.get("authority"), found.get("namespace") or DEFAULT_NAMESPACE, password)

    def renew(self) -> None:
        """Reads the task's file, if there is one."""
        if self.task_file is None:
            return
        try:
            found = json.loads(self.task_file.read_bytes())
        except ValueError:
            # The agent is writing it.
            time.sleep(0.05)
            found = json.loads(self.task_file.read_bytes())
        self.master, self.token, self.authority, self.namespace = (found[it] for it in ("master", "token", "authority", "namespace"))

    def authorization(self) -> str | None:
        """The header for the next request."""
        self.renew()
        if self.token:
            return f"Bearer {self.token}"
        return self.password and f"Basic {base64.b64encode(self.password.encode()).decode()}"

    def awaits_renewal(self) -> bool:
        """Whether its task's token may have expired, as it does while no master leads."""
        expiry = re.search(r"\.(\d+)\.[^.]*$", self.token or "") if self.task_file else None
        return expiry is not None and int(expiry[1]) < time.time() + _CLOCKS_DIFFER_BY

    def urls(self) -> list[str]:
        """Each as `SCHEME://HOST:PORT`. Unless an address says `http://`, a token leaves this host only through TLS."""
        urls = []
        for address in filter(None, map(str.strip, self.master.split(","))):
            parts = urlsplit(address if "//" in address else f"//{address}")
            is_local = re.fullmatch(r"localhost|::1|127(\.\d+){3}", parts.hostname or "")
            scheme = parts.scheme or ("https" if self.authority or (self.token and not is_local) else "http")
            urls.append(f"{scheme}://{parts.netloc}" + ("" if parts.port else f":{_PORT}"))
        if not urls:
            raise ValueError("the context names no master")
        return urls

    def qualified(self, name: str) -> str:
        """The name of a job or a store in the context's namespace."""
        prefix = f"{self.namespace}."
        return name if self.namespace == DEFAULT_NAMESPACE or name.startswith(prefix) else prefix + name


def _stored_contexts() -> Json:
    home = os.environ.get("XDG_CONFIG_HOME", "")
    path = Path(home if os.path.isabs(home) else os.path.expanduser("~/.config"), "meros/contexts.json")
    try:
        return json.loads(path.read_text("utf-8-sig"))
    except (FileNotFoundError, NotADirectoryError, PermissionError):
        return {}
    except ValueError as error:
        raise ValueError(f"{path}: {error}") from None
