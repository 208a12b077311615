"""What users and operators do to the apps that are under load."""

from __future__ import annotations

import json

from cluster import PORT, wait_for
from load import WEB, Client
from visitors import ZONE, Visitors
from year.world import ETCD, LEDGER, SITE, World

# With the default, old copies of volumes would reach their bound only after the run.
KEEP = "--keep 1m"


def transfer_the_lead(world: World) -> None:
    def is_complete() -> str:
        # A server may still fetch an image of the last step.
        try:
            return world.meros("master check")
        except AssertionError:
            return ""

    wait_for("complete servers", is_complete)
    other = world.victim(world.cluster.servers)
    host = other if world.cluster.leader() is world.spared[0] else world.spared[0]
    world.meros(f"master transfer {host.address}:{PORT}")
    assert world.cluster.leader() is host


def let_marathon_resign(world: World) -> None:
    before = world.cluster.marathon_leader()
    world.meros("marathon resign")
    wait_for("another Marathon", lambda: world.cluster.marathon_leader() is not before)


def drain_an_agent(world: World) -> None:
    host = world.random.choice(world.cluster.agents)
    world.harmed.add(host)
    # nginx runs once on a host, so its replacement needs a host without it.
    world.meros(f"app scale {WEB} 2")
    world.meros(f"agent drain {host.name} --move-volumes {KEEP} --deadline 60s")
    assert host not in [*world.cluster.tasks(WEB).values(), *world.cluster.tasks(LEDGER).values()]
    world.meros(f"agent reactivate {host.name}")
    world.meros(f"app scale {WEB} 3")


def move_a_volume(world: World) -> None:
    cluster = world.cluster
    host = world.random.choice([it for it in cluster.agents if it not in cluster.tasks(LEDGER).values()])
    world.meros(f"volume move ledger --to {host.name} {KEEP}")
    wait_for("the ledger's start", lambda: list(cluster.tasks(LEDGER).values()) == [host])


def update_apps(world: World) -> None:
    before = world.cluster.tasks(WEB) | world.cluster.tasks(ETCD)
    world.meros(f"app update {WEB} --env RELEASE={world.random.getrandbits(32)}", "shop")
    world.meros(f"app restart {ETCD}")
    assert not before.keys() & (world.cluster.tasks(WEB) | world.cluster.tasks(ETCD)).keys()


def start_a_site_from_zero_and_try_a_canary(world: World) -> None:
    client = Client(12, Visitors(world.cluster, f"site.{ZONE}").visit)
    try:
        wait_for("several instances", lambda: len(world.cluster.tasks(SITE)) > 1)
        world.meros(f"app update {SITE} --env RELEASE={world.random.getrandbits(32)} --canary 1 --canary-traffic 20", "shop")
        world.meros(f"deployment resume {SITE}", "shop")
    finally:
        client.stop()
    assert not client.failures(0), client.failures(0)


def run_a_project_with_a_new_secret(world: World) -> None:
    folder, text = world.cluster.folder, f"page {world.random.getrandbits(32)}"
    (folder / "page").write_text(text)
    world.meros(f"secret update page {folder}/page", "blog")
    world.meros(f"compose -p one up {folder}/compose.yaml", "blog")
    assert text in world.meros("logs blog/one/visit", "blog")
    world.meros("compose -p one down", "blog")


def restore_a_backup(world: World) -> None:
    world.meros("backup run ledger")
    world.meros("backup verify ledger")
    world.meros(f"backup restore ledger ledger --to copy --agent {world.random.choice(world.cluster.agents).name}")
    assert "SADD" in world.meros("job run --image busybox -v copy:/copy -- grep -rm1 SADD /copy")
    wait_for("the end of the claim", lambda: not json.loads(world.meros("volume show copy --json"))["status"].get("claims"))
    world.meros("volume remove copy --purge")


ALL = [
    transfer_the_lead,
    let_marathon_resign,
    drain_an_agent,
    move_a_volume,
    update_apps,
    start_a_site_from_zero_and_try_a_canary,
    run_a_project_with_a_new_secret,
    restore_a_backup,
]
