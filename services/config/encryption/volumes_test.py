from dataclasses import replace

import pytest

from services.config.apply import first_boot, wipes
from services.config.apply.plan import plan
from services.config.desired import DesiredState, Filesystem, Luks, Tang
from services.config.encryption import cryptsetup, recovery, volumes
from services.config.errors import ConfigError
from services.config.machine import LocalMachine, Volume
from services.lib.disk.testkit import luks_header

EXISTING = Volume(volumes.LUKS, "old", "ab")


@pytest.fixture
def data(tmp_path):
    (tmp_path / "etc").mkdir()
    (tmp_path / "disk").write_bytes(luks_header())
    return Luks("data", str(tmp_path / "disk"))


@pytest.fixture
def calls(monkeypatch, tmp_path):
    """The verbs of the programs that were run. The only valid key is "right"."""
    found = []

    def run(*argv, stdin=b""):
        found.append(argv[1] if argv[0] == "cryptsetup" else argv[0])
        assert not stdin or stdin.decode() not in " ".join(argv)
        return b"1234\n"

    monkeypatch.setattr(volumes, "run", run)
    monkeypatch.setattr(volumes.cryptsetup, "run", volumes.run)
    monkeypatch.setattr(cryptsetup, "accepts", lambda _, key: key == b"right")
    monkeypatch.setattr(cryptsetup, "_MEMORY", tmp_path)
    return found


@pytest.mark.parametrize(
    ("fields", "found", "reason"),
    [
        ({}, None, "does not exist"),
        ({"wipe": True}, Volume(system=True), "system disk"),
        ({}, Volume("ext4"), "contains ext4"),
        ({}, Volume(partitions=({},)), "contains partitions"),
        ({"label": "new"}, EXISTING, "correct the config"),
        ({"uuid": "cd"}, EXISTING, "correct the config"),
        ({}, EXISTING, "no key that unlocks it"),
        ({"key": b"wrong"}, EXISTING, "no key that unlocks it"),
        ({"tpm": True}, EXISTING, "no key that unlocks it"),
    ],
)
def test_existing_data_is_not_touched(tmp_path, data, calls, fields, found, reason):
    with pytest.raises(ConfigError, match=reason):
        volumes.ensure(replace(data, **fields), found, tmp_path)
    assert calls == [] and not (tmp_path / "etc/luks").exists()


def test_a_reused_volume_gets_its_key_file(tmp_path, data, calls):
    volumes.ensure(replace(data, key=b"right", uuid="AB"), EXISTING, tmp_path)
    assert calls == ["open"] and (tmp_path / "etc/luks/data").read_bytes() == b"right"


@pytest.mark.parametrize("found", [Volume(), replace(EXISTING, subsystem=volumes.UNFINISHED)])
def test_a_new_or_unfinished_volume_is_formatted(tmp_path, data, calls, found):
    volumes.ensure(data, found, tmp_path)
    assert calls == ["luksFormat", "open", "config"]
    assert (tmp_path / "etc/luks/data").stat().st_mode & 0o777 == 0o600


@pytest.mark.parametrize("key", [None, b"right"])
def test_a_bound_volume_stores_no_key_and_keeps_only_a_given_one(tmp_path, data, calls, key):
    volumes.ensure(replace(data, tpm=True, key=key), Volume(), tmp_path)
    assert ("luksKillSlot" in calls) == (key is None) and calls[-1] == "config"
    assert sorted(path.name for path in tmp_path.rglob("*")) == ["disk", "etc"]


def test_a_bad_tang_server_is_noticed_before_the_wipe(tmp_path, data, calls):
    volume = replace(data, wipe=True, tang=(Tang("http://t", "x", b"{}"),))
    with pytest.raises(ConfigError, match="advertisement"):
        volumes.ensure(volume, Volume("ext4"), tmp_path)
    assert calls == []


def test_crypttab_has_one_line_for_each_volume(tmp_path, data, calls):
    (tmp_path / "etc/crypttab").write_text("# mine\nusb /dev/sdb\n")
    volumes.register(data, tmp_path)
    volumes.register(replace(data, tpm=True), tmp_path)
    assert (tmp_path / "etc/crypttab").read_text() == (
        "# mine\nusb /dev/sdb\ndata UUID=1234 none luks,headless=true,tpm2-device=auto\n"
    )
    assert recovery.find("data", tmp_path).source == "/dev/disk/by-uuid/1234"


def test_a_volume_is_opened_before_its_file_system_and_wiped_only_once(tmp_path, data):
    class MachineView(LocalMachine):
        def volume(self, device):
            assert device == data.device
            return Volume("ext4")

    desired = DesiredState(
        True,
        volumes=(replace(data, wipe=True),),
        filesystems=(Filesystem("/dev/mapper/data", "ext4"),),
    )
    machine = MachineView(tmp_path)
    steps = first_boot.with_markers(plan(desired, machine).steps, desired, b"", is_last=True)
    names = [type(step).__name__ for step in steps]
    assert names[2:6] == ["EnsureVolume", "EnsureFilesystem", "RecordWipes", "ListVolume"]
    wipes.add(steps[4].entries, machine, tmp_path)
    assert not first_boot.remaining(desired, machine, wipes.load(tmp_path)).volumes[0].wipe
