"""Check that this tree's programs still work with the cluster and container data of a release.

A *sample* is an archive of the data that a released cluster member, or a released gear (Strake's
tool for deploying containers), has stored. Its directory `expected` has the recorded output of some
commands. Each check puts a sample on a new system, runs those commands again, and returns a
one-line summary. `suite` calls the checks.

The system runs in a *lab*, a private test network. It must be the first system of that lab, because
the certificates in a member's sample name the first system's IP address.
"""

import lzma
import time
from collections.abc import Collection
from pathlib import Path

from services.lib.proc import ProgramFailed
from tests.compatibility.released import cluster_users, recorded
from tests.harness.scenario import ScenarioError, expect_in, wait_until
from tests.harness.scenario.shell import PODMAN_SETUP, succeed
from tools.lab import System

_SAMPLE = "/var/tmp/sample"
# The JSON fields that differ from the recorded outputs for a good reason, and are not compared.
_OF_THE_HOST = ("since", "room", "hostname", "problem")
_OF_THE_RESTORE = ("machineID", "last", "lastGood", "next")
"""A resumed schedule makes an overdue backup at once, and plans the next from then."""
_OF_RUNNING_CONTAINERS = (
    "ActiveState", "SubState", "Pid", "Health", "HealthReason", "Warnings",
    "Up", "Address", "Reason",
)  # fmt: skip
_NEED_IMAGES = ("deploy-dry-run.txt", "rollback-dry-run.txt", "clean.txt")
"""The recorded outputs that need container images, which only `gear-containers.tar.xz` has."""


def check_cluster_member(archive: Path, system: System, work: Path) -> str:
    """Give the system the member's files, reboot it, and compare what its clients print."""
    _install(archive, system, "member")
    system.reboot()
    system.run("systemctl start etcd fleet flanneld")
    sample = recorded.unpack(archive, work)
    for name, certificate in cluster_users.renewed_certificates(sample, time.time()).items():
        system.run(f"cat >{_SAMPLE}/{name}", stdin=certificate.encode())
    summary = _compare_cluster(system, sample, ". sample/env", _OF_THE_HOST)
    # The recorded commands ran as the administrator. The user olga must still have access too.
    system.run(f"cd {_SAMPLE} && . olga/env && fleetctl list-units")
    return summary


def check_plain_cluster_backup(archive: Path, system: System, work: Path) -> str:
    """Restore the cluster on a new machine, and compare what its clients print."""
    return _restore_cluster(archive, system, work, "plain.backup")


def check_encrypted_cluster_backup(archive: Path, system: System, work: Path) -> str:
    """Restore the cluster with its passphrase, and compare what its clients print."""
    return _restore_cluster(
        archive, system, work, "encrypted.backup", "--passphrase-file passphrase"
    )


def check_running_cluster_backup(archive: Path, system: System, work: Path) -> str:
    """Restore the cluster on the machine that has its units' data. They must run as they did."""
    _unpack(archive, system)
    system.run(f"cat {_SAMPLE}/running/machine-id >/etc/machine-id")
    system.reboot()
    script = f"""
        {PODMAN_SETUP}
        cd {_SAMPLE}
        sh -e make-image.sh
        mkdir -p /var/backups/cluster
        fleetctl backup restore running.backup --passphrase-file passphrase \\
            --members {system.address}
    """
    succeed(system, script)
    running = recorded.unpack(archive, work) / "running"
    commands = recorded.commands(running)
    commands[running / "variables.txt"] = "podman exec db sh -c 'echo $PASSWORD, $GREETING'"
    summary = _await_outputs(system, commands, "true", _OF_THE_HOST)
    return f"running.backup restored, {summary}"


def _restore_cluster(archive: Path, system: System, work: Path, file: str, flags: str = "") -> str:
    _unpack(archive, system)
    expect_in(
        "1 are launched", succeed(system, f"cd {_SAMPLE} && fleetctl backup drill {file} {flags}")
    )
    system.run("mkdir -p /var/backups/cluster")  # The restored schedule writes there.
    system.run(f"cd {_SAMPLE} && fleetctl backup restore {file} {flags} --members {system.address}")
    system.run("fleetctl backup schedule --resume")

    def unit_runs() -> bool:
        return system.run("systemctl is-active idle@1.service", check=False).returncode == 0

    wait_until(unit_runs, "the restored unit runs", 180)
    summary = _compare_cluster(system, recorded.unpack(archive, work), "true", _OF_THE_RESTORE)
    return f"{file} restored, {summary}"


def _compare_cluster(system: System, sample: Path, login: str, ignored: Collection[str]) -> str:
    """Compare the outputs in the sample's directory `expected`."""
    users = sample / "expected/user-list.json"
    users.write_text(cluster_users.listed_at(users.read_text(), time.time()))
    return _await_outputs(system, recorded.commands(sample / "expected"), login, ignored)


def _await_outputs(
    system: System, commands: dict[Path, str], login: str, ignored: Collection[str]
) -> str:
    """Run each recorded command after the shell command `login`, until its output matches."""
    failures: list[str] = []

    def output(command: str) -> str:
        return system.run(f"cd {_SAMPLE} && {login} && {command}").text

    def matches() -> bool:
        # The member registers itself and starts its units again in the first seconds.
        for file, command in list(commands.items()):
            try:
                recorded.expect_output(file, output(command), ignored)
            except (ProgramFailed, ScenarioError) as error:
                failures.append(error.message)
                return False
            del commands[file]
        return True

    count = len(commands)
    wait_until(matches, "the outputs match", 180, interval=2, explain=lambda: failures[-1])
    return f"{count} outputs"


def check_gear(archive: Path, system: System, work: Path) -> str:
    """Give the system gear's files and accounts, compare what gear prints, update and roll back."""
    _install_gear(archive, system)
    expected = recorded.unpack(archive, work) / "expected"
    commands = {f: c for f, c in recorded.commands(expected).items() if f.name not in _NEED_IMAGES}

    def output(command: str) -> str:
        return system.run(f"cd {_SAMPLE}/files && {command}", check=False).text

    summary = recorded.expect_outputs(commands, output, _OF_RUNNING_CONTAINERS)
    if not (expected.parent / "files/db.zip").exists():  # The first samples have no backup.
        _update_deployment(system)
        return f"{summary}, shop.json updated and rolled back"
    _restore_volume(system, expected)
    _update_and_roll_back_project(system)
    return f"{summary}, its backup restored, the project updated and rolled back"


def check_kept_containers(archive: Path, system: System, work: Path) -> str:
    """Start the containers that a released gear has kept, and restore one's volume backup."""
    gear = archive.with_name("gear.tar.xz")
    _install_gear(gear, system)
    system.run(
        "tar --xattrs --xattrs-include='*' --numeric-owner --strip-components=1 -xpC /",
        stdin=lzma.decompress(archive.read_bytes()),
    )
    succeed(system, f"{PODMAN_SETUP}\ngear start shop")
    expected = recorded.unpack(gear, work) / "expected"
    commands = {f: c for f, c in recorded.commands(expected).items() if f.name in _NEED_IMAGES}
    commands[expected / "kept.txt"] = "sh -e list-kept.sh"

    def output(command: str) -> str:
        return system.run(f"cd {_SAMPLE}/files && {command}").text

    summary = recorded.expect_outputs(commands, output)
    output("gear exec shop-db-1 sh -c 'echo newer >/data/row'")
    output("gear restore --replace shop-db-1 db.zip")
    recorded.expect_output(expected / "volume.txt", output("sh list-volume.sh shop_rows"))
    return f"the same containers run, {summary}, db.zip restored"


def _install_gear(archive: Path, system: System) -> None:
    _install(archive, system, "host")
    system.run(
        f"cd {_SAMPLE}/files && for name in passwd shadow group gshadow; do"
        " cat $name.added >>/etc/$name; done && systemctl daemon-reload"
    )


def _update_and_roll_back_project(system: System) -> None:
    """Change a variable and go back. The mounted file is the one in the project's directory."""
    show = "gear exec shop-web-1 sh -c 'echo edition $EDITION; cat /etc/web.conf'"
    script = f"""
        cd {_SAMPLE}/files
        echo EDITION=3 >shop/shop.env
        gear deploy shop/compose.yaml
        echo edited >shop/web.conf
        {show}
    """
    expect_in("edition 3\nedited", succeed(system, script))
    back = f"cd {_SAMPLE}/files; gear deploy --rollback shop/compose.yaml; {show}"
    expect_in("edition 2", succeed(system, back))


def _update_deployment(system: System) -> None:
    """Give the deployment new images. The sample has neither its old ones nor its volume."""
    script = f"""
        cd {_SAMPLE}/files
        echo new >version
        programs='/usr/bin/cat /usr/bin/sleep /bin/sh'
        tar -ch version $programs $(ldd /bin/sh | grep -o '/[^ ]*') |
            podman import -q -c 'CMD ["sleep", "600"]' -c STOPSIGNAL=9 - localhost/app:1
        podman tag app:1 app:2
        volume=$(podman volume create $(grep db-1 volumes.txt))
        echo kept >$(podman volume inspect --format '{{{{.Mountpoint}}}}' $volume)/row
        gear deploy shop.json
    """
    expect_in("update db-1", succeed(system, f"{PODMAN_SETUP}\n{script}"))
    expect_in("new\nkept", succeed(system, "gear exec db-1 cat /version /data/row"))
    script = f"""
        cd {_SAMPLE}/files
        sed -i s/dbpw/changed/ shop.json
        gear deploy shop.json
        gear deploy --rollback shop.json
        gear exec db-1 sh -c 'echo $PASSWORD; cat /data/row'
    """
    expect_in("dbpw\nkept", succeed(system, script))


def _restore_volume(system: System, expected: Path) -> None:
    """Restore the volume backup, and start the project on it."""

    def output(command: str) -> str:
        return system.run(f"cd {_SAMPLE}/files && {command}").text

    system.run(PODMAN_SETUP)
    # A sample with state.txt has a backup of the project `shop`, with its mounted directories.
    # Other samples have only a backup of the database's volume.
    has_directories = (expected / "state.txt").exists()
    backup = "--replace shop shop.zip" if has_directories else "shop-db-1 db.zip"
    output(f"sh -e make-image.sh && gear restore {backup}")
    recorded.expect_output(expected / "volume.txt", output("sh list-volume.sh shop_rows"))
    output("gear deploy shop/compose.yaml")
    running = output("podman ps --format '{{.Names}}'")
    for name in ("shop-db-1", "shop-web-1"):
        expect_in(name, running)
    if has_directories:
        recorded.expect_output(expected / "state.txt", output("sh list-state.sh"))
        expect_in("Nothing to change", output("gear deploy --dry-run shop/compose.yaml 2>&1"))
    recorded.expect_output(expected / "volume.txt", output("sh list-volume.sh shop_rows"))


def _install(archive: Path, system: System, folder: str) -> None:
    """Unpack the sample on the system, and copy `etc` and `var` of its `folder` into place."""
    _unpack(archive, system)
    system.run(f"cd {_SAMPLE}/{folder} && cp -a etc/. /etc && cp -a var/. /var")


def _unpack(archive: Path, system: System) -> None:
    system.run(
        f"mkdir {_SAMPLE} && tar --numeric-owner --strip-components=1 -xpC {_SAMPLE}",
        stdin=lzma.decompress(archive.read_bytes()),
    )
