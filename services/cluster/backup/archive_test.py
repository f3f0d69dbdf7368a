import gzip
import hashlib
import io
import random
import tarfile
import zlib
from dataclasses import replace

import pytest

from services.cluster.backup import age, archive, restoring
from services.cluster.backup.archive import BackupError, Manifest
from services.cluster.setup.testkit import member_seed

MANIFEST = Manifest(1.8e9, member_seed(subnet="192.0.2.0/24"), ("old",), True)


@pytest.fixture(autouse=True)
def _cheap_passphrases(monkeypatch):
    monkeypatch.setattr(age, "WORK_FACTOR", 2)


def snapshot(size):
    data = random.Random(size).randbytes(size)
    return data + hashlib.sha256(data).digest()


def write(data, passphrase="", size=None):
    file = io.BytesIO()
    archive.write(file, MANIFEST, size or len(data), [data[:5], data[5:]], passphrase)
    return file.getvalue()


def read(data, passphrase=""):
    parts = []
    found = archive.read(io.BytesIO(data), "x", lambda: passphrase, parts.append)
    return *found, b"".join(parts)


@pytest.mark.parametrize("passphrase", ["", "pässword"])
@pytest.mark.parametrize("size", [512, 200_000])
def test_round_trip(size, passphrase):
    data = write(snapshot(size), passphrase)
    assert read(data, passphrase) == (MANIFEST, bool(passphrase), snapshot(size))


def test_tar_opens_a_backup():
    with tarfile.open(fileobj=io.BytesIO(write(snapshot(512)))) as opened:
        assert opened.extractfile("snapshot.db").read() == snapshot(512)


@pytest.mark.parametrize("size", [0, 1, 65535, 65536, 65537, 131072])
def test_encryption_at_the_borders_of_chunks(size):
    data = b"".join(age.encrypt([bytes(size)], "p")).removeprefix(age.MAGIC)
    assert b"".join(age.decrypt(io.BytesIO(data), "p")) == bytes(size)
    with pytest.raises(age.DecryptionError):
        list(age.decrypt(io.BytesIO(data[: -(size % 65536 or 65536) - 16]), "p"))


def decompresses_alike(first, second):
    """A flipped bit is no damage if it only moves a back-reference within tar's padding."""
    try:
        return gzip.decompress(first) == gzip.decompress(second)
    except (OSError, EOFError, zlib.error):
        return False


@pytest.mark.parametrize("passphrase", ["", "p"])
def test_all_damage_is_noticed(passphrase):
    data, generator = write(snapshot(2048), passphrase), random.Random(1)
    for _ in range(60):
        at = generator.randrange(10, len(data))
        flipped = data[:at] + bytes([data[at] ^ 0x10]) + data[at + 1 :]
        for damaged in (data[:at], flipped):
            if not decompresses_alike(damaged, data):
                with pytest.raises(BackupError):
                    read(damaged, passphrase)


def test_errors_name_the_cause():
    for data, cause in (
        (write(snapshot(512), "other"), "passphrase is wrong"),
        (write(bytes(544)), "checksum of its snapshot"),
        (bytes(16) + b"\xed\xda\x0c\xed" + bytes(99), "snapshot of etcd"),
        (b"", "is empty"),
        (b"text", "not a backup"),
    ):
        with pytest.raises(BackupError, match=cause):
            read(data, "p")
    with pytest.raises(BackupError, match="sent 544 of 999"):
        write(snapshot(512), size=999)


def test_a_restore_takes_the_ca_of_the_backup_unless_the_member_has_a_later_one():
    local, saved = member_seed(), MANIFEST.seed
    assert restoring.choose_ca(MANIFEST, local, "old").authority == local.authority
    assert restoring.choose_ca(MANIFEST, local, local.ca_fingerprint) == saved, "another cluster"
    rotated = replace(MANIFEST, retired=(local.ca_fingerprint,))
    assert restoring.choose_ca(rotated, local, local.ca_fingerprint) == saved, "an earlier CA"
