"""Whatever the owner has set up is in force, or `strakectl health` names it, and no longer."""

import json

import pytest

from services.config.predict.networkd_keys import KEYS
from tests.harness.scenario.shell import output, retry, succeed
from tools.lab import Lab
from tools.vm import Credential

INSTALL = "[Install]\nWantedBy=multi-user.target\n"
SLEEP = "[Service]\nExecStart=sleep 9000\n"
ONE_OFF = "[Service]\nType=oneshot\nExecStart=true\n"
AFTER_DB = "[Unit]\nRequires=t-db.service\nAfter=t-db.service\n"
CLEAN_UP = """cd /etc/systemd/system; systemctl stop 't-*'; systemctl reset-failed
rm -rf t-* ./*.wants/t-* /etc/containers/systemd/t-* /etc/sysctl.d/*-t.conf /run/t-*
rm -f /etc/systemd/network/05-t*
systemctl daemon-reload"""
LAB_NETWORK = "/etc/systemd/network/10-lab.network"
ON_EVERY_LAB = ("disk-low", "update-failed")


@pytest.fixture(scope="module")
def lab(way):
    with Lab(way) as lab:
        yield lab


@pytest.fixture(scope="module")
def booted(lab):
    system = lab.start("one")
    succeed(system, "systemctl is-system-running --wait")
    return system


@pytest.fixture
def system(booted):
    yield booted
    succeed(booted, CLEAN_UP)


def problems(system):
    """Return "SEVERITY: MESSAGE" by subject, as a user without any rights sees it."""
    listed = json.loads(output(system, "runuser -u nobody -- strakectl health --json || :"))
    return {
        problem["subject"]: f"{problem['severity']}: {problem['message']}"
        for problem in listed["problems"]
        if problem["kind"] not in ON_EVERY_LAB
    }


def after(system, script):
    succeed(system, script)
    return problems(system)


def write(system, files, directory="/etc/systemd/system"):
    for name, text in files.items():
        succeed(system, f"mkdir -p {directory}; cat >'{directory}/{name}'", text)
    succeed(system, "systemctl daemon-reload")


def test_a_service_is_named_from_the_failure_of_its_dependency_until_it_runs(system):
    db = "[Service]\nType=oneshot\nRemainAfterExit=yes\nExecStart=test -e /run/t-ok\n"
    write(system, {"t-db.service": db, "t-web.service": AFTER_DB + SLEEP + INSTALL})
    found = after(system, "! systemctl enable --now t-web")
    assert "needs t-db.service, which has failed" in found["t-web.service"]
    found = after(system, "touch /run/t-ok; systemctl start t-db")
    assert list(found) == ["t-web.service"] and "was not started" in found["t-web.service"]
    assert after(system, "systemctl start t-web") == {}


def test_only_what_the_owner_has_stopped_is_no_problem(system):
    write(system, {"t-db.service": SLEEP, "t-web.service": AFTER_DB + SLEEP + INSTALL})
    assert after(system, "systemctl enable --now t-web; systemctl stop t-web t-db") == {}
    bounce = "systemctl stop t-db; systemctl start t-db"
    assert after(system, bounce) == {}
    found = after(system, f"systemctl start t-web; {bounce}; {bounce}")["t-web.service"]
    assert found.startswith("critical") and "stopped along with t-db.service" in found
    assert (
        "signal 15"
        in after(system, "systemctl start t-web; systemctl kill t-web; sleep 1")["t-web.service"]
    )
    assert after(system, "systemctl disable t-web") == {}


def test_a_failure_at_a_stop_is_no_problem_if_the_owner_has_asked_for_the_stop(system):
    web = "[Service]\nExecStart=sh -c 'trap \"exit 143\" TERM; sleep 9000 & wait'\n"
    write(system, {"t-db.service": SLEEP, "t-web.service": AFTER_DB + web})
    start = "systemctl start t-web; sleep 1"
    assert after(system, f"{start}; systemctl stop t-web; systemctl is-failed t-web") == {}
    failed = {"t-web.service": "critical: the unit t-web.service has failed"}
    assert after(system, f"{start}; systemctl stop t-db") == failed
    assert after(system, f"{start}; systemctl kill t-web; sleep 1") == failed


def test_what_the_owner_has_unmounted_is_no_problem(system):
    mount = "[Mount]\nWhat=tmpfs\nType=tmpfs\nWhere=/var/tdata\n"
    write(system, {"var-tdata.mount": mount + INSTALL})
    assert "not mounted" in after(system, "systemctl enable var-tdata.mount")["/var/tdata"]
    assert after(system, "systemctl start /var/tdata; umount /var/tdata; sleep 1") == {}
    assert after(system, "systemctl start /var/tdata; systemctl stop /var/tdata") == {}
    succeed(system, "systemctl disable var-tdata.mount; rm /etc/systemd/system/var-tdata.mount")


def test_a_service_that_is_bound_to_one_that_has_ended(system):
    web = AFTER_DB.replace("Requires", "BindsTo") + SLEEP + INSTALL
    write(system, {"t-db.service": SLEEP, "t-web.service": web})
    succeed(system, "systemctl enable --now t-web; systemctl kill t-db")
    retry(system, "! systemctl is-active t-web")
    assert "along with t-db" in after(system, "systemctl start t-db")["t-web.service"]


def test_units_that_are_meant_to_be_inactive(system):
    units = {
        "t-job.service": ONE_OFF,
        "t-script.service": "[Service]\nExecStart=true\n",
        "t-skipped.service": f"[Unit]\nConditionPathExists=/none\n{SLEEP}",
    }
    write(system, {name: text + INSTALL for name, text in units.items()})
    assert after(system, f"systemctl enable --now {' '.join(units)}; sleep 1") == {}


def test_a_timer_whose_job_cannot_run(system):
    units = {
        "t-backup.service": f"[Unit]\nRequires=dev-absent.device\n{ONE_OFF}",
        "t-backup.timer": "[Timer]\nOnCalendar=yearly\n",
        "t-never.service": ONE_OFF,
        "t-never.timer": "[Timer]\nOnUnitActiveSec=1h\n",
    }
    write(system, units)
    found = after(system, "systemctl start t-backup.timer t-never.timer")
    assert "dev-absent.device, which is not attached" in found["t-backup.service"]
    assert "is never started" in found["t-never.service"]
    write(system, {"t-backup.service": ONE_OFF})
    assert after(system, "systemctl start t-never.service") == {}


def test_a_missing_unit_and_an_invalid_quadlet_file(system):
    web = "[Unit]\nRequires=t-my\\x2ddb.service\n" + SLEEP + INSTALL
    write(system, {"t-app.service": web})
    quadlets = {
        "t-bad.container": "[Container]\n",
        "t-ok.container": "[Container]\nImage=a\nServiceName=t-b\n",
    }
    write(system, quadlets, "/etc/containers/systemd")
    found = after(system, "systemctl enable t-app")
    assert found.keys() == {"t-app.service", "t-bad.container"}
    assert r"needs t-my\x2ddb.service, which does not exist" in found["t-app.service"]


def test_the_units_of_a_user_who_lingers(system):
    as_core = "systemctl --user --machine=core@"
    web = AFTER_DB + SLEEP + "[Install]\nWantedBy=default.target\n"
    write(system, {"t-db.service": SLEEP, "t-web.service": web}, "/etc/systemd/user")
    succeed(system, "loginctl enable-linger core")
    retry(system, f"{as_core} enable --now t-web")
    assert after(system, f"{as_core} stop t-web") == {}
    found = after(system, f"{as_core} start t-web; {as_core} stop t-db")
    assert "stopped along with t-db.service" in found["core/t-web.service"]
    succeed(system, f"{as_core} disable t-web; loginctl disable-linger core")


def test_sysctl_settings(system):
    files = {
        "00-t.conf": "net.ipv4.tcp_syncookies=0\n",
        "90-t.conf": "net.core.somaxconn = 0x100\n",
    }
    write(system, files | {"91-t.conf": "net.ipv4.typo=1\n-net.ipv4.maybe=1\n"}, "/etc/sysctl.d")
    assert "the kernel has 4096" in problems(system)["net.core.somaxconn"]
    found = after(system, "sysctl --system >/dev/null 2>&1 || :")
    assert found.keys() == {"net.ipv4.typo", "net.ipv4.tcp_syncookies"}
    assert "10-strake.conf comes later" in found["net.ipv4.tcp_syncookies"]


def test_network_settings_that_networkd_leaves_out(system):
    def configure(name, lines):
        text = f"[Match]\nName={name}\n[Network]\nAddress=192.0.2.1/24\n{lines}"
        succeed(system, f"cat >{path}; networkctl reload", text)

    path = "/etc/systemd/network/05-t.network"
    succeed(system, "ip link add t0 type veth peer t1; ip link set t1 up")
    configure("t9", "")
    assert "no interface uses that file" in problems(system)[path]
    configure("t0", "Gatway=192.0.2.2\nDNS=192.0.2.300\n[Link]\nMTUBytes=70000\n")
    retry(system, "ip address show t0 | grep 192.0.2.1/; journalctl --sync")
    assert problems(system) == {
        path: f"warning: systemd-networkd ignores lines 5, 6 of {path}",
        "t0": f"warning: t0 has the MTU 65535, but {path} sets 70000",
    }
    configure("t0", "Gateway=198.51.100.1\n")
    retry(system, "{ strakectl health || :; } | grep 'the route through 198.51.100.1'")
    configure("t0", "")
    assert problems(system) == {}
    succeed(system, "ip link set t1 down")
    configure("t0", "DNS=192.0.2.2\n")
    retry(system, "{ strakectl health || :; } | grep 't0 has no carrier'")
    succeed(system, "ip link delete t0")


def test_a_link_local_address_does_not_end_the_wait_for_dhcp(lab):
    system = lab.start("slow")
    succeed(system, "systemctl is-system-running --wait")
    settings = "[Match]\nType=ether\n[Network]\nDHCP=yes\nLinkLocalAddressing=ipv4\n"
    succeed(system, f"cat >{LAB_NETWORK}; networkctl reload", settings)
    retry(system, "grep -x OPER_STATE=degraded /run/systemd/netif/state")
    succeed(system, "/usr/lib/systemd/systemd-networkd-wait-online")
    wait = "systemd-networkd-wait-online"
    succeed(system, f"systemctl restart --no-block {wait}; sleep 3")
    assert output(system, f"systemctl show -P ActiveState {wait}") == "activating"
    succeed(system, f"echo Address=192.0.2.1/24 >>{LAB_NETWORK}; networkctl reload")
    retry(system, f"systemctl is-active {wait}", timeout=30)


def test_the_config_check_knows_the_keys_of_networkd(system):
    program = "/usr/lib/systemd/systemd-networkd"
    strings = f"grep -azxE '[A-Z][A-Za-z0-9-]+[.][A-Z][A-Za-z0-9]+' {program}"
    known = {f"{section}.{key}" for section, keys in KEYS.items() for key in keys}
    assert set(output(system, f"LC_ALL=C {strings} | xargs -0").split()) == known


def test_a_unit_that_an_ordering_cycle_leaves_out_of_the_boot(system):
    one, two = (f"[Unit]\nAfter=t-{other}.service\n{SLEEP}{INSTALL}" for other in "ba")
    write(system, {"t-a.service": one, "t-b.service": two})
    succeed(system, "systemctl enable t-a t-b")
    system.reboot()
    (name,) = problems(system)  # A container's journal begins too late to have the cause.
    assert after(system, f"systemctl start {name}") == {}


STATIC = """\
variant: flatcar
version: 1.1.0
ignition: {config: {merge: [{source: "http://SERVER:8000/more.ign"}]}}
storage:
  files:
    - path: /etc/systemd/network/05-static.network
      contents: {inline: "[Match]\\nName=en* lab0\\n[Network]\\nAddress=10.77.0.99/24\\n"}
    - path: /opt/bin/tool
      contents: {source: "http://SERVER:8000/secret-tool"}
    - path: /etc/NetworkManager/system-connections/br7.nmconnection
      mode: 0600
      contents: {inline: "[connection]\\ntype=bridge\\ninterface-name=br7\\n"}
"""


def test_a_config_gets_its_downloads_through_its_own_network(lab, booted):
    config = STATIC.replace("SERVER", booted.address).encode()
    # The lab's own file for the interface sorts later, so it has no effect.
    new = lab.start("two", [Credential("strake.user-data", config)])
    retry(new, "ip address | grep 10.77.0.99 && { strakectl health || :; } | grep refused")
    succeed(new, f"rm {LAB_NETWORK}")
    assert problems(new) == {
        "waiting": "warning: provisioning is in progress: "
        f"waiting for http://{booted.address}:8000: connection refused; retrying"
    }
    files = {"more.ign": '{"ignition": {"version": "3.3.0"}}', "secret-tool": "fetched"}
    write(booted, files, "/run/served")
    succeed(booted, "systemd-run python3 -m http.server --directory /run/served 8000")
    retry(new, "systemctl show -P SubState strake-config | grep exited")
    assert output(new, "cat /opt/bin/tool; ls /run/systemd/network") == "fetched"
    retry(new, "ip link show br7")
    assert problems(new) == {}
    port = "ip link add t0 address 02:00:00:00:00:07 type veth; ip link set t0 master br7"
    assert output(new, f"{port}; cat /sys/class/net/br7/address") == "02:00:00:00:00:07"
