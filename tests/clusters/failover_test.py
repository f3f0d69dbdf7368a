"""A three-machine fleet cluster keeps a unit running when a machine, etcd or fleetd fails."""

from tests.clusters.cluster import fleet_config, start, wait_for_fleet
from tools.lab import Backend, Lab, System

# Without root, the cluster runs in emulated VMs, which can be slow.
FLEETCTL = "fleetctl --request-timeout=120"
ETCDCTL = "etcdctl --timeout=120s --total-timeout=120s"
TTL_S = 15

UNIT = b"[Service]\nExecStart=/usr/bin/sleep infinity\n"
JOB = b"[Service]\nType=oneshot\nExecStart=/usr/bin/sleep 1\nExecStart=/usr/bin/touch /run/done\n"
TIMER = b"[Timer]\nOnActiveSec=0\nAccuracySec=1ms\n[X-Fleet]\nMachineOf=job.service\n"
SEMAPHORE_URL = "http://127.0.0.1:2379/v2/keys/coreos.com/updateengine/rebootlock/semaphore"
HELD_LOCK = b'{"semaphore":0,"max":1,"holders":["old-machine"]}'
MACHINE_OF_WEB = b"[X-Fleet]\nMachineOf=web.service\n"
LIST_UNITS = f"{FLEETCTL} list-units --no-legend --full --fields=machine,active"
SHOW_INVOCATION = "systemctl show -P MainPID -P InvocationID web"


def unit_host(systems: list[System]) -> System:
    """Return the system on which fleet reports the unit as active."""
    output = systems[0].run(f"until {LIST_UNITS} | grep -w active; do sleep 0.2; done").text
    return next(system for system in systems if f"/{system.address}\t" in output)


def check_etcd(systems: list[System]) -> None:
    """The image's etcd is compiled, and serves v2 to a config that only names `etcd2`."""
    maps = systems[0].run("cat /proc/$(systemctl show -P MainPID etcd)/maps").text
    assert "/services/etcd/native/modules-" in maps and "/_upb/" in maps
    systems[0].run(f"curl -fsS {SEMAPHORE_URL} -XPUT --data-urlencode value@-", stdin=HELD_LOCK)
    assert "old-machine" in systems[1].run("locksmithctl status").text
    systems[2].run(f"{ETCDCTL} set /message Hello")
    assert systems[2].run(f"ETCDCTL_API=2 {ETCDCTL} get /message").text.strip() == "Hello"


def test_units_survive_machine_and_etcd_failures(way: Backend) -> None:
    with Lab(way) as lab:
        systems = list(start(lab, 3, fleet_config(3, TTL_S), print).systems)
        wait_for_fleet(systems)
        check_etcd(systems)
        systems[0].run(f"cat >/run/web.service; {FLEETCTL} start /run/web.service", stdin=UNIT)
        first = unit_host(systems)
        first.run("systemctl is-active web")
        first.run(f"{FLEETCTL} status web; {FLEETCTL} journal web")

        # A unit that is loaded but not started runs to completion when a timer starts it.
        first.run(
            f"cat >/run/job.service; {FLEETCTL} load /run/job.service", stdin=JOB + MACHINE_OF_WEB
        )
        first.run(f"cat >/run/job.timer; {FLEETCTL} start /run/job.timer", stdin=TIMER)
        first.run(f"until [ -e /run/done ]; do sleep 0.2; done; {FLEETCTL} unload job.timer job")

        systems.remove(first)
        first.run("systemctl --force --force poweroff", check=False)
        wait_active = "until systemctl is-active web; do sleep 0.2; done"
        systems[0].run(
            f"until {LIST_UNITS} | grep -v {first.address} | grep -w active; do sleep 0.2; done"
        )
        second = unit_host(systems)
        second.run(wait_active)

        before = second.run(SHOW_INVOCATION).text
        for system in systems:
            system.run("systemctl stop etcd2")
        second.run(
            "until journalctl -u fleet | grep 'units keep running without'; do sleep 0.2; done"
        )
        second.run("systemctl kill -s KILL fleet")
        for system in systems:
            system.run("systemctl start --no-block etcd2")
        systems[0].run(f"until {FLEETCTL} list-machines; do sleep 0.2; done")
        assert unit_host(systems) is second
        assert second.run(SHOW_INVOCATION).text == before
