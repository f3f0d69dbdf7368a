"""The script `fleet-without-quorum`, with a mock of systemctl."""

import subprocess
from pathlib import Path

import pytest

LIB = Path("os/rootfs/overlay/usr/lib")
MOCKS = """
sleep() { rounds=$((rounds + 1)); }
systemctl() {
    case "$*" in
    list-jobs*etcd.service) [ $rounds -gt 3 ] || echo "7 etcd.service start running" ;;
    list-jobs*fleet.service) [ $rounds != $WAITS_IN ] || echo "8 fleet.service start waiting" ;;
    *ignore-dependencies*) echo "started $4" ;;
    esac
}
"""


@pytest.mark.parametrize(
    ("at_boot", "fleet_waits_in", "starts"),
    [(True, 0, 1), (False, 1, 1), (False, 3, 1), (False, 0, 0)],
)
def test_fleet_does_not_wait_for_a_quorum(tmp_path, at_boot, fleet_waits_in, starts):
    (tmp_path / "fleet/cluster").mkdir(parents=True)
    (tmp_path / "fleet/cluster/peer.crt").touch()
    if not at_boot:
        (tmp_path / "fleet-without-quorum").mkdir()
    script = (LIB / "strake/fleet-without-quorum").read_text()
    script = script.replace("/var/lib/", "./").replace("/run/", "./")
    argv = ["sh", "-c", f"WAITS_IN={fleet_waits_in}{MOCKS}{script}"]
    output = subprocess.check_output(argv, cwd=tmp_path, text=True, timeout=60)
    assert output.count("started fleet.service") == starts


def test_it_runs_at_each_start_of_etcd():
    assert (
        "RemainAfterExit" not in (LIB / "systemd/system/fleet-without-quorum.service").read_text()
    )
