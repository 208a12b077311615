"""Faults that end without an operator. An errand may run meanwhile."""

from __future__ import annotations

from cluster import SETUP
from year.world import World


def kill_a_role(world: World) -> None:
    host = world.victim(world.cluster.hosts)
    role, pid = world.random.choice(sorted(host.children(SETUP).items()))
    world.harmed.add(host)
    world.run(host, f"kill -KILL {pid} # {role}")
    world.sleep(2)


def kill_a_launcher(world: World) -> None:
    host = world.victim(world.cluster.agents)
    world.harmed.add(host)
    world.run(host, "read -r pid _ </var/lib/meros/agent/launcher.pid; kill -KILL $pid")


def cut_off_a_host(world: World) -> None:
    host = world.random.choice(world.cluster.hosts)
    world.act(host, "cut_off")
    world.sleep(world.random.choice((3, 20, 45, 100)))
    world.act(host, "reconnect")


def cut_the_power(world: World) -> None:
    hosts = [world.victim(group) for group in (world.cluster.servers, world.cluster.agents)]
    for host in hosts:
        world.act(host, "switch_off")
    world.sleep(world.random.choice((0, 5, 20, 45)))
    for host in hosts:
        world.act(host, "switch_on")


def lose_the_quorum(world: World) -> None:
    hosts = world.cluster.servers[1:]
    for host in hosts:
        world.act(host, "switch_off")
    world.sleep(world.random.choice((5, 40)))
    for host in hosts:
        world.act(host, "switch_on")


def fill_a_disk(world: World) -> None:
    host = world.victim(world.cluster.hosts)
    world.act(host, "fill_disk")
    world.sleep(world.random.choice((8, 45)))
    world.act(host, "free_disk")


def hang_a_disk(world: World) -> None:
    host = world.victim(world.cluster.hosts)
    world.harmed.add(host)
    world.note(f"# the disk of {host.name} hangs")
    with host.stalled_disk():
        world.sleep(world.random.choice((8, 45)))


def freeze_a_role(world: World) -> None:
    host = world.victim(world.cluster.hosts)
    role, pid = world.random.choice(sorted(host.children(SETUP).items()))
    world.harmed.add(host)
    world.run(host, f"kill -STOP {pid} # {role}")
    world.sleep(world.random.choice((8, 45)))
    world.run(host, f"kill -CONT {pid}")


def break_a_link(world: World) -> None:
    server, agent = world.random.choice(world.cluster.servers), world.victim(world.cluster.agents)
    world.harmed.update((server, agent))
    world.note(f"# {agent.name} doesn't hear {server.name}")
    with agent.deaf_to(server):
        world.sleep(world.random.choice((20, 110)))


ALL = [
    kill_a_role,
    kill_a_launcher,
    freeze_a_role,
    cut_off_a_host,
    break_a_link,
    cut_the_power,
    lose_the_quorum,
    fill_a_disk,
    hang_a_disk,
]
