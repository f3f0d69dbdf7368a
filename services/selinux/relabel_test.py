import errno
import os
import random
from pathlib import Path

import pytest

from services.lib.machine import label_table
from services.selinux import __main__ as denials
from services.selinux import audit, paths, relabel, rules

TABLE = label_table.parse(Path("os/rootfs/overlay", label_table.TABLE).read_text())
TYPES = sorted({rule.type for rule in TABLE} | {"data_t", "container_file_t"})


class InMemory(relabel.Relabeller):
    """Keeps labels by inode. Every file starts as data."""

    def __init__(self, root, *files):
        super().__init__(TABLE, root)
        self.root, self.labels = root, {}
        for file in files:
            (root / file).parent.mkdir(parents=True, exist_ok=True)
            (root / file).touch()

    def read(self, file):
        return self.labels.get(os.lstat(file).st_ino, "data_t")

    def write(self, file, new):
        if str(file).endswith("immutable"):
            raise OSError(errno.EPERM, "Operation not permitted")
        self.labels[os.lstat(file).st_ino] = new


@pytest.mark.parametrize(
    ("path", "current", "new"),
    [
        ("/var/local/bin/tool", "data_t", "usr_t"),
        ("/var/home/ann/.ssh/id", "data_t", "ssh_home_t"),
        ("/etc/sudoers.d/ann", "data_t", "etc_t"),
        ("/etc/ssh/sshd_config.d/a.conf", "data_t", "sshd_key_t"),
        ("/etc/ssh/sshd_config", "etc_t", ""),
        ("/etc/ssh/ssh_host_rsa_key", "etc_t", "sshd_key_t"),
        ("/etc/luks/data", "etc_t", "secret_t"),
        ("/etc/coreos/update.conf", "etc_t", "update_etc_t"),
        ("/etc/shadow.saved", "secret_t", ""),
        ("/etc/app/config", "container_file_t", ""),
        ("/var/home/ann/file", "data_t", ""),
        ("/var/srv/db", "etc_t", ""),
    ],
)
def test_corrections(path, current, new):
    assert rules.correction(TABLE, path, current) == new


def test_a_correction_is_final_and_spares_volumes():
    rng = random.Random(1)
    for _ in range(300):
        path = rng.choice(TABLE[2:]).path.replace("*", "x") + "/y" * rng.randrange(3)
        current = rng.choice(TYPES)
        new = rules.correction(TABLE, path, current)
        assert rules.correction(TABLE, path, new or current) == ""
        assert new != "data_t" and not (new and current == "container_file_t")


def test_the_walk_reaches_protected_files_and_nothing_else(tmp_path):
    protected = (
        "var/local/bin/tool",
        "var/home/ann/.ssh/a/id",
        "state/etc/upper/systemd/a.service",
    )
    others = ("var/srv/data/file", "var/lib/containers/storage/file", "etc/of-the-image")
    machine = InMemory(tmp_path, *protected, *others, "var/home/bob/x", "var/local/bin/immutable")
    (tmp_path / "var/home/bob/.ssh").symlink_to(tmp_path / "var/srv/data")
    assert [each.path for each in machine.run(["/var/home/ann/.ssh/a/id"])] == [f"/{protected[1]}"]
    list(machine.run(relabel.ARRIVALS))
    assert [machine.read(tmp_path / file) for file in protected] == ["usr_t", "ssh_home_t", "etc_t"]
    (problem,) = relabel.as_problems(machine.run(relabel.EVERYTHING))
    assert problem.subject == "/var/local/bin/immutable"
    assert {machine.read(tmp_path / file) for file in others} == {"data_t"}


@pytest.mark.parametrize(
    ("place", "advice"),
    [("srv", "data_t:s0 '/var/srv/my db'"), ("lib/flannel", "Keep the container's data elsewhere")],
)
def test_a_denial_has_its_path_and_says_if_the_file_kept_its_label(tmp_path, place, advice):
    InMemory(tmp_path, f"state/var/{place}/my db", "proc/self/mountinfo")
    (tmp_path / "proc/self/mountinfo").write_text(
        "1 0 8:5 / /state rw - ext4 /dev/mapper/state rw\n"
    )
    (tmp_path / "sys/dev/block").mkdir(parents=True)
    (tmp_path / "sys/dev/block/8:5").symlink_to("../../devices/dm-1")
    inode = (tmp_path / f"state/var/{place}/my db").stat().st_ino
    message = (
        f'avc:  denied  {{ append }} for  name={b"my db".hex().upper()} dev="dm-1" ino={inode} '
        "scontext=u:r:container_t:s0:c1 tcontext=u:r:etc_t:s0 tclass=file"
    )
    (group,) = audit.group([(0, message)])
    entry = denials.report(group, {}, paths.find([group.denial], tmp_path)[group.denial], TABLE)
    assert entry["path"] == f"/var/{place}/my db" and advice in entry["fix"]
