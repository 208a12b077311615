"""The loss of all servers, and what a restore from an older backup leaves to the operator."""

from __future__ import annotations

import json
import tarfile

from cluster import SERVER, wait_for
from hosts import Host
from load import REDIS, WEB
from year.events import empty, join, wait_for_status
from year.world import ETCD, LEDGER, World

ORPHANS = ("/late/kept", "/late/dropped")


def lose_all_servers_and_restore(world: World) -> None:
    cluster, folder = world.cluster, world.cluster.folder
    old, new = world.random.sample(cluster.agents, 2)
    (folder / "recovery.key").write_text(world.meros("master recovery-key --replace"))
    create_volume(world, old)
    # What these two get acknowledged after the backup would be lost. The databases' clients go on.
    with world.load.marathon.paused(), world.load.batch.paused():
        (folder / "cluster.backup").unlink(missing_ok=True)
        world.meros(f"master backup {folder}/cluster.backup")
        world.meros("volume remove twice")
        create_volume(world, new)
        for app in ORPHANS:
            deploy(world, app, 1)
            wait_for("its first start", lambda app=app: starts(world, app) == 1)
        tasks = [cluster.tasks(app) for app in (WEB, REDIS, LEDGER, ETCD)]
        # The gateways are lost too, and no master is left to tell of that.
        with world.load.https.paused():
            restore(world)
            cluster.wait_until_whole()
    choose_volume(world, new)
    adopt_and_discard(world)
    assert [cluster.tasks(app) for app in (WEB, REDIS, LEDGER, ETCD)] == tasks


def restore(world: World) -> None:
    cluster, folder = world.cluster, world.cluster.folder
    first, *others = cluster.servers
    for host in cluster.servers:
        world.act(host, "switch_off")
    empty(world, first)
    line = f"init {SERVER} --restore {folder}/cluster.backup --recovery-key-file {folder}/recovery.key"
    world.note(f"{first}$ meros {line}")
    cluster.enable(first, line)
    cluster.sign_in()
    cluster.create_tokens()
    world.meros("master resume")
    for host in others:
        empty(world, host)
        join(world, host, "server")


def create_volume(world: World, host: Host) -> None:
    """Its only file is named after the host."""
    file = world.cluster.folder / "twice.tar"
    with tarfile.open(file, "w") as archive:
        archive.addfile(tarfile.TarInfo(host.name))
    world.meros("volume create twice")
    world.meros(f"volume import twice {file} --agent {host.name}")


def choose_volume(world: World, host: Host) -> None:
    def wait_until_released() -> None:
        wait_for("the end of the claim", lambda: not json.loads(world.meros("volume show twice --json"))["status"].get("claims"))

    wait_for_status(world, r"\S*twice .*meros volume choose")
    # The backup may have the claim of the import.
    wait_until_released()
    world.meros(f"volume choose twice {host.name}")
    assert host.name in world.meros("job run --image busybox -v twice:/data -- ls /data")
    wait_until_released()
    world.meros("volume remove twice --purge")


def deploy(world: World, app: str, instances: int) -> None:
    volume = {"containerPath": "data", "mode": "RW", "persistent": {"size": 5}}
    definition = {"id": app, "role": "late", "cpus": 0.05, "mem": 32, "instances": instances}
    definition |= {"cmd": "echo >>data/starts; exec sleep 99999", "container": {"type": "MESOS", "volumes": [volume]}}
    file = world.cluster.folder / "late.json"
    file.write_text(json.dumps(definition))
    world.meros(f"app deploy {file}")


def starts(world: World, app: str) -> int:
    return int(world.meros(f"exec {app} -- sh -c 'cat data/starts | wc -l'"))


def adopt_and_discard(world: World) -> None:
    dropped, kept = sorted(world.meros("app orphans -q").split())
    deploy(world, ORPHANS[0], 0)
    world.meros(f"app adopt {kept}")
    world.meros(f"app scale {ORPHANS[0]} 1")
    wait_for("a second start on its volume", lambda: starts(world, ORPHANS[0]) == 2)
    world.meros(f"app discard --yes {dropped}")
    assert not world.meros("app orphans -q")
    world.meros("group remove --yes /late")
    wait_for("no reservation", lambda: not any("late" in it["reserved_resources"] for it in world.cluster.read("/slaves")["slaves"]))
