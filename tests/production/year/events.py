"""What happens to hosts in a year, and what their operator then does by docs/guides/recovery.md."""

from __future__ import annotations

import json
import re
import shutil
from datetime import UTC, datetime, timedelta

from cluster import IMAGES, READY, SERVER, SETUP, Json, wait_for, wait_until_ready
from hosts import FAKETIME, SHIFTED_CLOCK, Host
from load import WEB
from year.world import World

# Certificates are renewed in the last 30 of their 90 days, so one stride can't pass all of those.
STRIDE_DAYS = 25
REFUSAL = "can't register with the master"


def listed(world: World) -> dict[str, Json]:
    return {it["address"]: it for it in world.cluster.read("/hosts")["hosts"]}


def wait_until_up(world: World, host: Host) -> Json:
    return wait_for(f"{host} to be up", lambda: (it := listed(world).get(host.address)) and it["state"] == "up" and it)


def wait_for_status(world: World, pattern: str) -> str:
    return wait_for(f"{pattern} in meros status", lambda: re.search(f"(?m)^{pattern}.*", status(world)), 150)[0]


def status(world: World) -> str:
    try:
        return world.cluster.meros("status")
    except AssertionError as error:
        return str(error)


def join(world: World, host: Host, kind: str, options: str = "") -> None:
    token = world.meros(f"join-token {kind}").strip()
    line = f"join {token} {SERVER if kind == 'server' else f'--foreground {IMAGES}'} {options}"
    world.note(f"{host}$ meros {line}")
    world.cluster.enable(host, line)


def empty(world: World, host: Host) -> None:
    host.disable_all()
    world.act(host, "reimage")
    log = host.folder / f"{SETUP}.log"
    if log.exists():
        with log.with_stem("earlier").open("a") as earlier:
            earlier.write(log.read_text(errors="replace"))
        log.unlink()


def reboot_with_other_memory(world: World) -> None:
    host, megabytes = world.victim(world.cluster.agents), world.random.randrange(3000, 9000)
    before = listed(world)[host.address]["agents"]
    world.run(host, f"cd /etc/meros; sed -i /RESOURCES/d agent.env; echo MEROS_RESOURCES=mem:{megabytes} >>agent.env; sync -f .")
    world.act(host, "switch_off")
    world.act(host, "switch_on")
    wait_for("the new size", lambda: any(it["resources"]["mem"] == megabytes for it in world.cluster.read("/slaves")["slaves"]))
    assert wait_until_up(world, host)["agents"] == before


def reboot_with_another_address(world: World) -> None:
    host = world.victim(world.cluster.hosts)
    before = listed(world)[host.address]
    world.act(host, "switch_off")
    world.act(host, "renumber", (host.number + 20) % 40)
    world.act(host, "switch_on")

    def is_back() -> bool:
        """A server's gateway may be listed a moment before its master."""
        after = wait_until_up(world, host)
        return (after["agents"], after["masters"]) == (before["agents"], before["masters"])

    wait_for(f"{before} at its new address", is_back)
    wait_for("the end of its former address", lambda: before["address"] not in listed(world))


def set_a_clock_wrong(world: World) -> None:
    cluster = world.cluster
    # The leader's clock is the measure.
    host = world.random.choice([it for it in cluster.hosts if it is not cluster.leader()])
    seconds = world.random.choice((-600, 600, 7200))
    world.note(f"set_clock {host} {seconds:+}")
    world.harmed.add(host)
    world.cluster.set_clock(host, seconds)
    wait_for_status(world, f"({host.name}|{host.address}) +host +wrong clock")
    world.note(f"set_clock {host} +0")
    world.cluster.set_clock(host)


def let_a_framework_hang(world: World) -> None:
    host, role = world.victim(world.cluster.servers), world.random.choice(("marathon", "batch"))
    pid = host.children(SETUP)[role]
    world.run(host, f"kill -STOP {pid} # {role}")
    wait_for_status(world, f"{host.address} +host +{role} down")
    assert listed(world)[host.address]["state"] == "degraded"
    world.run(host, f"kill -KILL {pid}")


def let_months_pass(world: World) -> None:
    cluster = world.cluster
    for _ in range(4):
        world.note(f"set_clock all +{STRIDE_DAYS}d")
        cluster.days_ahead += STRIDE_DAYS
        for host in cluster.hosts:
            cluster.set_clock(host)
        # Each role looks at its clock within 10 s.
        world.sleep(15)
        soon = datetime.now(UTC) + timedelta(days=cluster.days_ahead + STRIDE_DAYS)

        def are_renewed(soon: datetime = soon) -> bool:
            hosts = listed(world)
            ends = [hosts[host.address]["certificate_expires"] for host in cluster.hosts if host.is_reachable]
            return all(end and datetime.fromisoformat(end) > soon for end in ends)

        wait_for("renewed certificates", are_renewed)


def leave_an_agent_off_for_months(world: World) -> None:
    host = world.victim(world.cluster.agents)
    before = listed(world)[host.address]["agents"]
    world.act(host, "switch_off")
    let_months_pass(world)
    refusals = host.log(SETUP).count(REFUSAL)
    world.act(host, "switch_on")
    wait_for("the refusal", lambda: host.log(SETUP).count(REFUSAL) > refusals)
    wait_for_status(world, f"{host.name} .*`sudo meros join")
    world.meros_on(host, "join " + world.meros("join-token agent").strip())
    assert wait_until_up(world, host)["agents"] == before


def reimage_a_server(world: World) -> None:
    host = world.victim(world.cluster.servers)
    empty(world, host)
    join(world, host, "server")


def replace_a_dead_server(world: World) -> None:
    host = world.victim(world.cluster.servers)
    world.act(host, "switch_off")
    wait_for_status(world, f"{host.address}:5050 +master +silent")
    if world.random.choice((False, True)):
        world.meros(f"master remove {host.address} --yes")
    world.meros(f"host remove {host.address} --yes")
    assert host.address not in listed(world)
    empty(world, host)
    join(world, host, "server")


def shut_out_a_stolen_server(world: World) -> None:
    cluster = world.cluster
    host, first, tasks = world.victim(cluster.servers), cluster.servers[0], cluster.tasks(WEB)
    world.harmed.add(host)
    world.meros_on(first, f"host remove {host.address} --stolen --yes")
    empty(world, host)
    for server in cluster.servers:
        if server is not host:
            world.meros_on(server, "init")
    cluster.trust(first.run("cat /etc/meros/cluster/authority.pem"))
    join(world, host, "server")
    assert cluster.tasks(WEB) == tasks


def renew_the_authority(world: World) -> None:
    """The cluster refuses that within 90 days of the last time."""
    cluster, first = world.cluster, world.cluster.servers[0]
    let_months_pass(world)
    before = cluster.authority.read_text()
    world.meros("master renew-ca")
    wait_for("the new authority", lambda: first.run("cat /var/lib/meros/master/authority.pem") != before)
    for server in cluster.servers:
        world.meros_on(server, "init")
    cluster.trust(first.run("cat /etc/meros/cluster/authority.pem"))


def grow_to_five_servers_and_shrink(world: World) -> None:
    for host in world.spares:
        join(world, host, "server", "--no-gateway")
    assert len(json.loads(world.meros("master list --json"))["masters"]) == 5
    world.meros_on(world.spares[0], "leave")
    world.meros(f"host remove {world.spares[1].address} --yes")
    for host in world.spares:
        empty(world, host)
        assert host.address not in listed(world)


def promote_an_observer_and_remove_it(world: World) -> None:
    host, token = world.spares[0], world.meros("join-token server").strip()

    def voters() -> int:
        return len(re.findall(r" (leader|standby) +up ", world.meros("master list")))

    line = f"master --observe --access cluster --join {token}"
    world.note(f"{host}$ meros {line}")
    host.start("observer", f"{FAKETIME} FAKETIME=+{world.cluster.days_ahead}d {world.cluster.program} {line}")
    wait_for("the observer", lambda: re.search(rf"{host.address}:\d+ +\w+ +up ", world.meros("master list")))
    assert voters() == 3
    world.meros(f"master promote {host.address}")
    assert voters() == 4
    world.meros(f"master remove {host.address} --yes")
    empty(world, host)


def add_an_agent_and_lose_it(world: World) -> None:
    host = world.spares[0]
    join(world, host, "agent", "--agent-flag log-dir=/var/lib/meros/log")
    assert "registered" in world.meros(f"debug logs {host.address}")
    world.meros(f"app run --name /guest --constraint node.hostname=={host.address} --monitor 0s busybox sleep 99999")
    world.act(host, "switch_off")
    world.meros("app remove /guest --no-wait")
    wait_for_status(world, f"{host.address} +agent")
    world.meros(f"host remove {host.address} --yes")
    assert host.address not in listed(world)
    empty(world, host)


def maintain_an_agent_and_give_it_up(world: World) -> None:
    host, cluster = world.spares[0], world.cluster
    join(world, host, "agent")
    assert "nftables" in world.meros_on(host, "doctor || :")
    where = f"--constraint node.hostname=={host.address} --stop-grace-period 0s --cpus 0.05 --memory 32m"
    world.meros(f"app run --name /guest --ordered {where} --monitor 0s busybox sleep 99999")

    def running() -> list[str]:
        return [it["id"] for it in cluster.read("/v2/apps/guest/tasks")["tasks"] if it["state"] == "TASK_RUNNING"]

    before = running()
    world.harmed.add(host)
    world.meros(f"maintenance schedule {host.address}")
    world.meros(f"maintenance start {host.address} --yes")
    wait_for("the end of its tasks", lambda: not host.run("pgrep -xf 'sleep 99999' || :"))
    world.meros(f"maintenance stop {host.address}")
    world.meros_on(host, "join " + world.meros("join-token agent").strip())
    # As in Mesos, it is a new agent, and nobody has confirmed the end of the instance.
    wait_for_status(world, "/guest .*`meros app replace /guest/0`")
    world.meros("app replace /guest/0 --yes")
    wait_for("its successor", lambda: running() not in ([], before) and host.run("pgrep -xf 'sleep 99999' || :"))
    world.meros(f"agent remove {host.address} --yes")
    world.meros("app remove /guest --yes")
    assert host.address not in listed(world)
    empty(world, host)


def lose_most_servers_for_good(world: World) -> None:
    """The first one leads, so that it has all that was acknowledged."""
    cluster = world.cluster
    first, *lost = cluster.servers
    if cluster.leader() is not first:
        world.meros(f"master transfer {first.address}")
    # The store's leader follows that of the registry.
    world.sleep(3)
    for host in lost:
        world.act(host, "switch_off")
    world.act(first, "stop", SETUP)
    world.meros_on(first, "master recover --others-are-lost")
    times = first.log(SETUP).count(READY)
    world.act(first, "start_enabled")
    wait_until_ready(first, times + 1)
    world.meros("master resume")
    for host in lost:
        world.meros(f"host remove {host.address} --yes")
        empty(world, host)
    for host in lost:
        join(world, host, "server")


def boot_a_copy_of_an_agent(world: World) -> None:
    host, copy = world.victim(world.cluster.agents), world.spares[0]
    world.act(host, "switch_off")
    world.act(copy, "copy_from", host)
    world.act(host, "switch_on")
    wait_for("its next boot", lambda: len(host.run("cat /var/lib/meros/agent/boots-v1").split()) > 1)
    world.check_recovery()
    if is_original_off := world.random.choice((False, True)):
        world.act(host, "switch_off")
    world.act(copy, "switch_on")
    wait_for("the refusal", lambda: f"copy of {host.address}" in copy.log(SETUP))
    world.meros_on(copy, "leave --force --delete-volumes")
    empty(world, copy)
    if is_original_off:
        world.act(host, "switch_on")


def put_a_server_back_to_a_snapshot(world: World) -> None:
    """Its master has forgotten votes and entries, and so must return as a new member."""
    host, snapshot = world.victim(world.cluster.servers), world.spares[0]
    before = listed(world)[host.address]["masters"]
    world.act(host, "switch_off")
    world.act(snapshot, "copy_from", host)
    world.act(host, "switch_on")
    world.check_recovery()
    world.act(host, "copy_from", snapshot)
    if world.random.choice((False, True)):
        world.act(host, "renumber", (host.number + 20) % 40)
    world.act(host, "switch_on")
    empty(world, snapshot)
    wait_for("its new id", lambda: wait_until_up(world, host)["masters"] not in ([], before))


def upgrade(world: World) -> None:
    """The servers have no agent, so each takes a command of its own."""
    cluster = world.cluster
    world.note("install another build on all hosts")
    new = shutil.copy(cluster.program, cluster.folder / "meros.new")
    with new.open("ab") as file:
        file.write(b"another build")
    new.replace(cluster.program)
    tasks = cluster.tasks(WEB)
    for host in cluster.servers:
        world.meros_on(host, "upgrade-host")
    # The process that restarts an agent gets no variables.
    for host in cluster.agents:
        host.run(f"echo {SHIFTED_CLOCK['LD_PRELOAD']} >/etc/ld.so.preload")
    world.meros(f"upgrade --backup-dir {cluster.folder}")
    for host in cluster.agents:
        host.run("rm /etc/ld.so.preload; sync /etc")
    for host in cluster.hosts:
        host.run(f"[ /proc/{host.children(SETUP)['agent' if host in cluster.agents else 'master']}/exe -ef {cluster.program} ]")
    assert cluster.tasks(WEB) == tasks


ALL = [
    reboot_with_other_memory,
    reboot_with_another_address,
    set_a_clock_wrong,
    let_a_framework_hang,
    renew_the_authority,
    leave_an_agent_off_for_months,
    reimage_a_server,
    replace_a_dead_server,
    shut_out_a_stolen_server,
    grow_to_five_servers_and_shrink,
    promote_an_observer_and_remove_it,
    add_an_agent_and_lose_it,
    maintain_an_agent_and_give_it_up,
    lose_most_servers_for_good,
    boot_a_copy_of_an_agent,
    put_a_server_back_to_a_snapshot,
    upgrade,
]
