#!/usr/bin/python3
"""A plugin for all three points. docs/reference/plugins.md explains it."""

import json
import os
import secrets
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import grpc  # type: ignore[import-untyped]
import plugin_pb2 as pb  # type: ignore[import-not-found]

VALUES = Path(__file__).parent / "values"
MEM_MAX = 1024


def handshake(request: pb.HandshakeRequest, context: grpc.ServicerContext) -> pb.HandshakeResponse:
    return pb.HandshakeResponse(protocol_version=1, version="1.0", points=[pb.POINT_TASK, pb.POINT_SECRETS, pb.POINT_ADMISSION])


def ticket_of(task: pb.Task) -> Path:
    # The working directory is the plugin's own, and outlasts restarts.
    return Path(f"{task.container_id}.ticket")


def prepare(request: pb.PrepareRequest, context: grpc.ServicerContext) -> pb.PrepareResponse:
    ticket = ticket_of(request.task)
    if not ticket.exists():
        ticket.write_text(f"{request.task.parameter}-{secrets.token_hex(4)}")
    return pb.PrepareResponse(variables={"TICKET": ticket.read_text()})


def release(request: pb.ReleaseRequest, context: grpc.ServicerContext) -> pb.ReleaseResponse:
    ticket_of(request.task).unlink(missing_ok=True)
    return pb.ReleaseResponse()


def resolve(request: pb.ResolveRequest, context: grpc.ServicerContext) -> pb.ResolveResponse:
    file = VALUES / request.namespace / request.path
    if not file.is_file():
        context.abort(grpc.StatusCode.NOT_FOUND, f"{request.namespace} has no {request.path}")
    return pb.ResolveResponse(value=file.read_bytes().strip())


def admit(request: pb.AdmitRequest, context: grpc.ServicerContext) -> pb.AdmitResponse:
    definition = json.loads(request.definition)
    if request.kind == "app" and definition["mem"] > MEM_MAX:
        return pb.AdmitResponse(refusal=f"an app may have at most {MEM_MAX} MB")
    definition.setdefault("labels", {}).setdefault("owner", request.principal or "unknown")
    return pb.AdmitResponse(definition=json.dumps(definition))


def service(name: str, **methods: Callable[[Any, Any], Any]) -> grpc.GenericRpcHandler:
    """Does the work of generated server code, which would need grpcio-tools."""
    handlers = {
        method: grpc.unary_unary_rpc_method_handler(
            function, getattr(pb, f"{method}Request").FromString, getattr(pb, f"{method}Response").SerializeToString
        )
        for method, function in methods.items()
    }
    return grpc.method_handlers_generic_handler(f"meros.plugin.v1.{name}", handlers)


def main() -> None:
    services = [
        service("Plugin", Handshake=handshake),
        service("TaskSteps", Prepare=prepare, Release=release),
        service("Secrets", Resolve=resolve),
        service("Admission", Admit=admit),
    ]
    # More threads than the 64 calls that a role makes at once, so that the handshake always gets one.
    server = grpc.server(ThreadPoolExecutor(max_workers=80), services)
    server.add_insecure_port(f"unix:{os.environ['MEROS_PLUGIN_SOCKET']}")
    server.start()
    server.wait_for_termination()


if __name__ == "__main__":
    main()
