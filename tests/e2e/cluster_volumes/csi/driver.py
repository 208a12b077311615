"""A strict CSI driver. Arguments: `NODE,ZONE,SERVICES,SOCKET` for each socket, and the features to leave out, as in `-stage`.

A volume is the folder `storage/LABEL`, after its parameter `label`. The files beside this one:

    calls          each call that has changed something
    violations     each call that the specification forbids. It is rejected
    hold-METHOD    for the volume that it names, the call has its effect and then hangs until the file is gone
    lose-METHOD    the next call has its effect, and reports a timeout
    dead-NODE      the node's host is off
    password       every call that takes secrets needs it
"""

import shutil
import subprocess
import sys
import threading
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import csi_pb2 as pb
import grpc

HOME, Code = Path(__file__).parent, grpc.StatusCode
STEP, LARGEST, SINGLE_NODE = 4 << 20, 1 << 30, (1, 2)
volumes, busy, lock = {}, set(), threading.Lock()


class Refusal(Exception):
    pass


def has(feature):
    return f"-{feature}" not in sys.argv


def note(file, line):
    with open(HOME / file, "a") as lines:
        lines.write(f"{line}\n")


def text_of(file):
    try:
        return (HOME / file).read_text()
    except FileNotFoundError:
        return None


def capabilities(**numbers):
    return pb.Capabilities(capabilities=[{"kind": {"type": number}} for name, number in numbers.items() if has(name)])


def rounded(request):
    if request.capacity_range.required_bytes > LARGEST:
        raise Refusal(Code.OUT_OF_RANGE, "that is too large")
    return max(STEP, -(-request.capacity_range.required_bytes // STEP) * STEP)


class Volume:
    def __init__(self, label, request=None):
        self.label, self.request, self.folder = label, request, HOME / "storage" / label
        self.zone = request and request.accessibility_requirements.preferred[0].segments["zone"]
        self.size = rounded(request) if request else STEP
        self.nodes, self.staged, self.targets = set(), {}, {}

    def check(self, request):
        assert request.volume_capability.HasField("mount") and request.volume_capability.access_mode.mode, "no capability"
        if self.request:
            assert request.volume_capability == self.request.volume_capabilities[0], "another capability"
        assert request.volume_context.get("label") == self.label, "no context"

    def did(self, what):
        note("calls", f"{self.label} {what}")


def find(request):
    label = request.volume_id
    if label not in volumes and not (HOME / "storage" / label).is_dir():
        raise Refusal(Code.NOT_FOUND, "no such volume")
    return volumes.setdefault(label, Volume(label))


class Socket:
    zones = {}

    def __init__(self, node, zone):
        self.node, self.zones[node] = node, zone

    def GetPluginInfo(self, _):
        return pb.GetPluginInfoResponse(name="strict.test", vendor_version="1.0")

    def GetPluginCapabilities(self, _):
        answer = capabilities(controller=1, topology=2)
        answer.capabilities.add(volume_expansion={"type": 1 if has("online") else 2})
        return answer

    def Probe(self, _):
        return pb.ProbeResponse()

    def ControllerGetCapabilities(self, _):
        assert has("controller"), "no controller"
        return capabilities(create=1, attach=2, expand=9)

    def NodeGetCapabilities(self, _):
        return capabilities(stage=1, expand=3)

    def NodeGetInfo(self, _):
        return pb.NodeGetInfoResponse(node_id=self.node, accessible_topology={"segments": {"zone": self.zones[self.node]}})

    def CreateVolume(self, request):
        label = request.parameters["label"]
        assert has("controller") and not any(it.startswith("csi.") for it in request.parameters), "foreign parameters"
        if label not in volumes:
            volumes[label] = volume = Volume(label, request)
            (volume.folder / "lost+found").mkdir(parents=True)
            volume.did("create")
        volume = volumes[label]
        assert volume.request == request, "a second volume, or other arguments"
        answer = pb.Volume(volume_id=label, capacity_bytes=volume.size, volume_context=dict(request.parameters))
        answer.accessible_topology.add(segments={"zone": volume.zone})
        return pb.CreateVolumeResponse(volume=answer)

    def DeleteVolume(self, request):
        if volume := volumes.get(request.volume_id):
            assert volume.request, "it was only registered"
            assert not (volume.nodes or volume.staged or volume.targets), "it is in use"
            shutil.rmtree(volumes.pop(volume.label).folder)
            volume.did("delete")

    def ControllerPublishVolume(self, request):
        volume, node = find(request), request.node_id
        volume.check(request)
        assert has("attach") and not request.readonly, "no such capability"
        assert volume.zone in (None, self.zones[node]), "another zone"
        assert volume.nodes <= {node} or request.volume_capability.access_mode.mode not in SINGLE_NODE, "a second node"
        if node not in volume.nodes:
            volume.nodes.add(node)
            volume.did(f"attach:{node}")
        return pb.ControllerPublishVolumeResponse(publish_context={"device": node})

    def ControllerUnpublishVolume(self, request):
        volume, node = find(request), request.node_id
        if text_of(f"dead-{node}") is not None:
            volume.staged.pop(node, None)
            volume.targets.pop(node, None)
        assert has("attach") and node and node not in volume.staged and node not in volume.targets, "it is mounted"
        if node in volume.nodes:
            volume.nodes.remove(node)
            volume.did(f"detach:{node}")

    def ControllerExpandVolume(self, request):
        volume = find(request)
        assert has("expand") and rounded(request) >= volume.size, "it would shrink"
        if rounded(request) > volume.size:
            assert has("online") or not volume.nodes, "it is online"
            volume.size = rounded(request)
            volume.did(f"expand:{volume.size >> 20}")
        return pb.ControllerExpandVolumeResponse(capacity_bytes=volume.size, node_expansion_required=True)

    def attached(self, request):
        volume = find(request)
        volume.check(request)
        assert not has("attach") or self.node in volume.nodes and request.publish_context["device"] == self.node, "not attached"
        return volume

    def NodeStageVolume(self, request):
        volume, path = self.attached(request), request.staging_target_path
        assert has("stage") and Path(path).is_dir() and volume.staged.get(self.node, path) == path, "a wrong staging path"
        if self.node not in volume.staged:
            volume.staged[self.node] = path
            volume.did("stage")

    def NodeUnstageVolume(self, request):
        volume = find(request)
        assert has("stage") and self.node not in volume.targets, "it is published"
        if volume.staged.get(self.node) == request.staging_target_path:
            del volume.staged[self.node]
            volume.did("unstage")

    def NodePublishVolume(self, request):
        volume, target = self.attached(request), Path(request.target_path)
        assert request.staging_target_path == (volume.staged.get(self.node) if has("stage") else ""), "not staged"
        assert volume.targets.get(self.node, target) == target, "a second target"
        if self.node not in volume.targets:
            # A link needs no root.
            kind, mount = request.volume_context.get("target", "link"), request.volume_capability.mount
            if kind == "link":
                target.symlink_to(volume.folder)
            else:
                target.mkdir()
            if kind == "mount":
                subprocess.run(["mount", "--bind", volume.folder, target], check=True)
            volume.targets[self.node] = target
            volume.did(":".join(filter(None, ["publish", mount.fs_type, *mount.mount_flags])))

    def NodeUnpublishVolume(self, request):
        volume, target = find(request), Path(request.target_path)
        if volume.targets.get(self.node) == target:
            if target.is_symlink():
                target.unlink()
            else:
                subprocess.run(["umount", "--quiet", target], check=False)
                target.rmdir()
            del volume.targets[self.node]
            volume.did("unpublish")

    def NodeExpandVolume(self, request):
        volume = find(request)
        assert has("expand") and volume.targets.get(self.node) == Path(request.volume_path), "not published"
        assert rounded(request) <= volume.size, "the controller comes first"
        volume.did(f"grow:{self.node}")

    def answer(self, method, request):
        if hasattr(request, "secrets") and request.secrets.get("password") != text_of("password"):
            raise Refusal(Code.UNAUTHENTICATED, f"{request.secrets.get('password')} is not the password")
        label = request.parameters["label"] if method == "CreateVolume" else getattr(request, "volume_id", None)
        with lock:
            if label in busy:
                raise Refusal(Code.ABORTED, "another call is under way")
            answer = getattr(self, method)(request) or pb.Empty()
            if label is None:
                return answer
            busy.add(label)
        while text_of(f"hold-{method}") == label:
            time.sleep(0.02)
        busy.remove(label)
        if text_of(f"lose-{method}") is not None:
            (HOME / f"lose-{method}").unlink()
            raise Refusal(Code.DEADLINE_EXCEEDED, "the storage is slow")
        return answer

    def handler(self, method):
        def handle(request, context):
            try:
                return self.answer(method.name, request).SerializeToString()
            except Refusal as refusal:
                context.abort(*refusal.args)
            except Exception as error:
                note("violations", f"{method.name} on {self.node}: {error!r}")
                context.abort(Code.FAILED_PRECONDITION, repr(error))

        return grpc.unary_unary_rpc_method_handler(handle, getattr(pb, method.input_type.name).FromString)


def serve(node, zone, services, path):
    socket, server = Socket(node, zone), grpc.server(ThreadPoolExecutor(max_workers=16))
    for name in ["Identity", *services.split("+")]:
        methods = {it.name: socket.handler(it) for it in pb.DESCRIPTOR.services_by_name[name].methods}
        server.add_generic_rpc_handlers([grpc.method_handlers_generic_handler(f"csi.v1.{name}", methods)])
    server.add_insecure_port(f"unix:{path}")
    server.start()
    return server


servers = [serve(*it.split(",")) for it in sys.argv[1:] if not it.startswith("-")]
print("listening", flush=True)
servers[0].wait_for_termination()
