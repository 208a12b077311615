"""Apps, jobs, logs and objects. Definitions and answers are the JSON of the cluster's APIs."""

from __future__ import annotations

import time
import uuid
from collections.abc import Callable
from urllib.parse import quote, urlencode

from .connection import Connection, MerosError
from .context import DEFAULT_NAMESPACE, Context, Json


class Client:
    """It needs a cluster whose masters answer for all roles, as those of `meros init` do.

    Names are those of the context's namespace: the app `web` is `/shop/web`, and the job `report` is `shop.report`.
    """

    def __init__(self, context: Context | None = None) -> None:
        self.context = context or Context.find()
        self._connection = Connection(self.context)

    def request(self, method: str, path: str, body: Json = None) -> Json:
        """Any route. Only a POST isn't repeated if its answer is lost."""
        return self._connection.json(method, path, body, repeat=method != "POST")

    def apps(self) -> list[Json]:
        return list(self.request("GET", "/v2/apps")["apps"])

    def app(self, name: str) -> Json:
        """The app with its tasks."""
        return self.request("GET", self._app(name))["app"]

    def put_app(self, name: str, definition: Json) -> None:
        """Creates the app, or changes the fields that `definition` has. It doesn't wait for the deployment."""
        self.request("PUT", self._app(name), definition)

    def wait_for_app(self, name: str, timeout: float = 600) -> Json:
        """Returns the app once it has no deployment."""
        return _wait(f"the app {name}", lambda: self.app(name), lambda app: not app["deployments"], timeout)

    def remove_app(self, name: str) -> None:
        self.request("DELETE", self._app(name))

    def jobs(self) -> list[Json]:
        pages = [self.request("GET", "/v1/batch/jobs")]
        while after := pages[-1].get("next"):
            pages.append(self.request("GET", f"/v1/batch/jobs?{urlencode({'after': after})}"))
        return [job for page in pages for job in page["jobs"]]

    def put_job(self, name: str, definition: Json) -> None:
        self.request("PUT", self._job(name), definition)

    def start_run(self, job: str, args: list[str] | None = None) -> Json:
        """Starts one run, also if the request has to be repeated."""
        body = {"token": uuid.uuid4().hex} | ({} if args is None else {"args": args})
        return self._connection.json("POST", f"{self._job(job)}/runs", body)

    def wait_for_run(self, run: Json, timeout: float = 3600) -> Json:
        """Returns the run with its attempts once its `state` is `succeeded`, `failed` or `stopped`."""
        path, ends = f"/v1/batch/runs/{run['id']}", ("succeeded", "failed", "stopped")
        return _wait(f"run {run['id']}", lambda: self.request("GET", path), lambda it: it["state"] in ends, timeout)

    def remove_job(self, name: str) -> None:
        self.request("DELETE", self._job(name))

    def logs(self, task_id: str, stream: str = "stdout") -> str:
        """The current file `stdout` or `stderr` of a task that the master remembers."""
        found = self.request("GET", f"/tasks?{urlencode({'task_id': task_id})}")["tasks"]
        if not found:
            raise MerosError(f"the master knows no task {task_id}", 404)
        task = found[0]
        executor = task.get("executor_id") or task_id
        nested = "" if executor == task_id else _nested_path(task)
        path = f"/framework/{task['framework_id']}/executor/{executor}/latest{nested}/{stream}"
        content = self._connection.read("GET", f"/agent/{quote(task['slave_id'], safe='')}/files/download?{urlencode({'path': path})}")
        return content.decode(errors="replace")

    def objects(self, kinds: str) -> list[Json]:
        """`kinds` is a plural, such as `secrets` or `volumes`."""
        return list(self.request("GET", self._object(kinds)))

    def object(self, kinds: str, name: str) -> Json:
        return self.request("GET", self._object(kinds, name))

    def put_object(self, kinds: str, name: str, spec: Json) -> Json:
        return self.request("PUT", self._object(kinds, name), {"spec": spec})

    def remove_object(self, kinds: str, name: str) -> None:
        self.request("DELETE", self._object(kinds, name))

    def _app(self, name: str) -> str:
        if not name.strip("/."):
            raise ValueError(f"{name!r} is no name of an app")
        group = "/" if self.context.namespace == DEFAULT_NAMESPACE else f"/{self.context.namespace}/"
        return "/v2/apps" + quote(name if name.startswith("/") else group + name)

    def _job(self, name: str) -> str:
        return f"/v1/batch/jobs/{quote(self.context.qualified(name), safe='')}"

    def _object(self, *parts: str) -> str:
        return f"/objects/{'/'.join(quote(it, safe='') for it in parts)}?{urlencode({'namespace': self.context.namespace})}"


def _nested_path(task: Json) -> str:
    """Of a pod's container, within its executor's sandbox."""
    containers = (it.get("container_status", {}).get("container_id") for it in reversed(task["statuses"]))
    container = next(filter(None, containers), None)
    return f"/containers/{container['value']}" if container and "parent" in container else ""


def _wait(what: str, read: Callable[[], Json], is_done: Callable[[Json], bool], timeout: float) -> Json:
    began = time.monotonic()
    while not is_done(found := read()):
        waited = time.monotonic() - began
        if waited > timeout:
            raise TimeoutError(f"waited {timeout} s for {what}")
        time.sleep(min(0.1 + waited / 10, 5))
    return found
