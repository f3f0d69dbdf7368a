"""Labs that do not work in a user namespace, and so use virtual machines for an ordinary user.

There, systemd-nspawn cannot mount /proc, an isolated container needs more IDs than most users
have, and the emergency shell cannot take the console.
"""

from tests.containers import gear_application, host_containers
from tools.lab import Backend, Lab

FAILING_MOUNT = """\
[Unit]
Before=local-fs.target
[Mount]
What=gone
Where=/mnt/gone
Type=nosuch
[Install]
RequiredBy=local-fs.target
"""


def test_an_isolated_container_and_systemd_nspawn_run(privileged_way: Backend) -> None:
    with Lab(privileged_way) as lab:
        system = lab.start("one")
        with host_containers.images(system):
            host_containers.containers_by_hand(system, print)
        gear_application.run_isolated(system)
        assert system.run("podman ps --all --quiet --filter name=ctr-guest").text == ""


def test_ssh_works_in_emergency_mode(privileged_way: Backend) -> None:
    greeting = "for try in 1 2 3 4 5; do bash -c 'exec 3<>/dev/tcp/%s/22; head -c 4 <&3' && break"
    with Lab(privileged_way) as lab:
        broken, other = lab.start("one"), lab.start("two")
        since = broken.console.mark()
        broken.run("cat >/etc/systemd/system/mnt-gone.mount", stdin=FAILING_MOUNT.encode())
        broken.run("systemctl enable mnt-gone.mount")
        # This may kill the session that runs it, so check the result on the console.
        broken.run("systemctl restart --no-block local-fs.target", check=False)
        broken.console.wait_for(r"Failed to mount mnt-gone\.mount", 60, since=since)
        broken.console.wait_for("login:", 60, since=since)
        assert other.run(f"{greeting % broken.address}; sleep 1; done").text == "SSH-"


def test_emergency_mode_names_a_mount_that_never_started(privileged_way: Backend) -> None:
    # As after a device's timeout, this unit has not failed: its parent keeps it from starting.
    below = FAILING_MOUNT.replace("/mnt/gone", "/mnt/gone/below")
    with Lab(privileged_way) as lab:
        system = lab.start("one")
        since = system.console.mark()
        system.run("cat >/etc/systemd/system/mnt-gone.mount", stdin=FAILING_MOUNT.encode())
        system.run("cat >/etc/systemd/system/mnt-gone-below.mount", stdin=below.encode())
        system.run("systemctl enable mnt-gone.mount mnt-gone-below.mount")
        system.run("systemctl restart --no-block local-fs.target", check=False)
        system.console.wait_for(r"Not mounted: mnt-gone-below\.mount", 60, since=since)
