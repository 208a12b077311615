#!/usr/bin/python3
"""The plugin of these tests. It is installed as HOME/plugins/POINT/NAME, and misbehaves as its name or a request says."""

import json
import os
import sys
import threading
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import grpc

HOME, NAME = Path(__file__).parents[2], Path(__file__).name
sys.path.insert(0, str(HOME))
import plugin_pb2 as pb  # noqa: E402


def note(line):
    with open(HOME / "events", "a") as events:
        events.write(f"{NAME} {line}\n")


def hang_if(condition):
    if condition:
        note("hangs")
        threading.Event().wait()


def handshake(request, context):
    return pb.HandshakeResponse(
        protocol_version=2 if NAME == "future" else 1,
        version="1.0",
        points=[pb.POINT_TASK, pb.POINT_SECRETS, pb.POINT_ADMISSION],
        timeout_seconds={"hasty": 1, "patient": 600}.get(NAME, 0),
    )


def prepare(request, context):
    task = request.task
    print("preparing", task.task_id, flush=True)
    note(f"prepares {task.task_id}")
    hang_if(task.parameter == "hang")
    if task.parameter == "fail":
        context.abort(grpc.StatusCode.FAILED_PRECONDITION, "no licence is left")
    if task.parameter == "flood":
        return pb.PrepareResponse(variables={"A": "x" * (5 << 20)})
    file = Path(task.container_id).absolute()
    file.write_text(f"mounted {task.parameter}\n")
    mounts = [pb.Mount(host_path=str(file), container_path="prepared.txt")] if task.parameter == "mount" else []
    return pb.PrepareResponse(variables={"PREPARED": task.parameter}, mounts=mounts)


def release(request, context):
    if (HOME / "stubborn").exists():
        note(f"keeps {request.task.task_id}")
        context.abort(grpc.StatusCode.UNAVAILABLE, "not yet")
    Path(request.task.container_id).unlink(missing_ok=NAME != "forgetful")
    note(f"releases {request.task.task_id}")
    return pb.ReleaseResponse()


def resolve(request, context):
    hang_if(request.path == "hang")
    if request.path != "db":
        context.abort(grpc.StatusCode.NOT_FOUND, f"there is no {request.path}")
    return pb.ResolveResponse(value=f"password of {request.namespace}".encode())


def admit(request, context):
    definition = json.loads(request.definition)
    if not request.previous:
        (HOME / f"{request.kind}.json").write_text(request.definition)
    labels = definition.setdefault("labels", {})
    wish = labels.get("wish")
    hang_if(wish == "hang")
    if wish == "refusal" or (HOME / "frozen").exists():
        return pb.AdmitResponse(refusal="not today")
    if wish == "rename":
        definition["id"] += "2"
    if wish == "break":
        definition.get("task", definition)["cpus"] = -1
    if wish == "role":
        definition["role"] = "foreign"
    if wish == "link":
        labels["MEROS_LINKS"] = "/hidden"
    labels["admitted"] = request.kind
    return pb.AdmitResponse(definition=json.dumps(definition))


def service(name, *functions):
    def handler(function, method):
        request, response = getattr(pb, f"{method}Request"), getattr(pb, f"{method}Response")
        return method, grpc.unary_unary_rpc_method_handler(function, request.FromString, response.SerializeToString)

    return grpc.method_handlers_generic_handler(f"meros.plugin.v1.{name}", dict(handler(it, it.__name__.title()) for it in functions))


services = [service("Plugin", handshake), service("TaskSteps", prepare, release), service("Secrets", resolve), service("Admission", admit)]
server = grpc.server(ThreadPoolExecutor(max_workers=80), services)
server.add_insecure_port(f"unix:{os.environ['MEROS_PLUGIN_SOCKET']}")
server.start()
server.wait_for_termination()
