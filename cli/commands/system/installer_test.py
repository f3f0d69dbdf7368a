import io

import pytest
from click.testing import CliRunner

from cli.commands.system.installer import installer
from services.installer import settings
from services.installer.settings import Settings
from services.installer.testkit import iso

CONFIG = b"#cloud-config\nhostname: till\n"


@pytest.fixture
def make(tmp_path):
    def run(*options, source=None, config=CONFIG, output="out.iso"):
        (tmp_path / "in.iso").write_bytes(source or iso())
        (tmp_path / "config").write_bytes(config)
        paths = (tmp_path / "in.iso", "--config", tmp_path / "config", "-o", tmp_path / output)
        return CliRunner().invoke(installer, [*map(str, paths), *options])

    return run


def test_only_the_settings_change(make, tmp_path):
    assert make("--disk", "/dev/sda").exit_code == 0
    copy, wanted = (tmp_path / "out.iso").read_bytes(), Settings(disks=("/dev/sda",), config=CONFIG)
    assert settings.read(io.BytesIO(copy)) == wanted
    assert copy == iso(wanted.encode())


def test_the_factorys_files_keep_their_paths_and_modes(make, tmp_path):
    key = tmp_path / "factory/tls/schlüssel.pem"
    key.parent.mkdir(parents=True)
    key.write_bytes(b"key")
    key.chmod(0o600)
    assert make("--disk", "/dev/sda", "--factory", str(tmp_path / "factory")).exit_code == 0
    copy = (tmp_path / "out.iso").read_bytes()
    assert settings.read(io.BytesIO(copy)).factory == (("tls/schlüssel.pem", 0o600, b"key"),)
    with pytest.raises(settings.SettingsError, match="do not match"):
        settings.read(io.BytesIO(copy.replace(b"key\0", b"kez\0")))


@pytest.mark.parametrize(
    ("disk", "changes", "problem"),
    [
        ("/dev/sda1", {}, "not a whole disk"),
        ("sda", {}, "not a whole disk"),
        ("/dev/sda", {"output": "in.iso"}, "the ISO itself"),
        ("/dev/sda", {"source": iso()[:-9000]}, "truncated"),
        ("/dev/sda", {"config": b"#cloud-config\nhostname: [\n"}, "has errors"),
        ("/dev/sda", {"config": CONFIG + b"#\n" * 20000}, "there is space for"),
    ],
    ids=["partition", "name", "same file", "truncated", "invalid config", "large config"],
)
def test_bad_input_writes_nothing(make, tmp_path, disk, changes, problem):
    done = make("--disk", disk, **changes)
    assert problem in f"{done.output}{done.exception}"
    assert sorted(path.name for path in tmp_path.iterdir()) == ["config", "in.iso"]


@pytest.mark.parametrize(
    "disk", ["sda,/dev/sdb", "sd*", "nvme0", "md0p1", "disk/by-partlabel/STATE", "mapper/a", "sr0"]
)
def test_a_name_that_is_no_disk_is_refused(make, disk):
    assert make("--disk", f"/dev/{disk}").exit_code == 2
    assert make("--disk", "/dev/disk/by-path/pci-0000:00:1f.2-ata-1.0").exit_code == 0


def test_the_config_is_not_overwritten(make, tmp_path):
    assert make("--disk", "/dev/sda", output="config").exit_code == 2
    assert (tmp_path / "config").read_bytes() == CONFIG


def test_a_mirror_comes_from_the_options_or_from_the_config(make, tmp_path):
    def written():
        found = settings.read(io.BytesIO((tmp_path / "out.iso").read_bytes()))
        return found.disks, found.mirrors

    metal = ("--flavor", "metal")
    assert make(*metal, "--disk", "/dev/sda", "--mirror", "/dev/sdb").exit_code == 0
    assert written() == (("/dev/sda",), ("/dev/sdb",))
    assert make(*metal, "--disk", "/dev/sda", "--mirror", "/dev/sda").exit_code == 2
    config = (
        b"variant: fcos\nversion: 1.5.0\nboot_device: {mirror: {devices: [/dev/sdc, /dev/sdd]}}"
    )
    assert make(*metal, config=config).exit_code == 0
    assert written() == (("/dev/sdc",), ("/dev/sdc", "/dev/sdd"))
    assert make(*metal, "--disk", "/dev/sda", config=config).exit_code == 2
