import pytest

from services.config.desired import KernelArguments
from services.config.errors import ConfigError
from services.config.kernel import loader
from services.lib.disk import addon
from services.lib.secureboot import pcr7, testkit

SIGNED = "root=/dev/dm-0 quiet"
VARIABLE = "sys/firmware/efi/efivars/SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c"
SUPPLIED = KernelArguments(("nosmt",), addons=(("my.addon.efi", addon.build("nosmt")),))


def write(path, data=b""):
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_bytes(data)


def reboot(root):
    """Return the command line that systemd-stub would build."""
    addons = sorted(root.glob("boot/loader/addons/*.addon.efi"))
    return " ".join([SIGNED, *(addon.arguments_of(path.read_bytes()) for path in addons)])


def test_later_configs_add_and_remove_arguments(tmp_path):
    for wanted, unwanted, expected in (
        (("a", "quiet", "b=1"), (), " strake.added a b=1"),
        (("c",), ("a",), " strake.added b=1 c"),
        ((), ("b=1", "c"), ""),
    ):
        config = KernelArguments(wanted, unwanted)
        assert loader.prepare(config, reboot(tmp_path), tmp_path)
        assert reboot(tmp_path) == SIGNED + expected
        assert not loader.prepare(config, reboot(tmp_path), tmp_path)
    assert not [path for path in tmp_path.rglob("*") if path.is_file()]


def test_satisfied_arguments_need_no_esp(tmp_path):
    write(tmp_path / "run/strake/volatile")
    assert not loader.prepare(KernelArguments(("quiet",), ("nosmt",)), SIGNED, tmp_path)
    with pytest.raises(ConfigError, match="keeps no state"):
        loader.prepare(KernelArguments(("nosmt",)), SIGNED, tmp_path)


def test_an_addon_that_the_firmware_refuses_causes_one_reboot(tmp_path):
    write(tmp_path / VARIABLE, b"\6\0\0\0\1")
    assert loader.prepare(SUPPLIED, SIGNED, tmp_path)
    assert not loader.prepare(SUPPLIED, reboot(tmp_path), tmp_path)
    with pytest.raises(ConfigError, match="has not applied nosmt"):
        loader.prepare(SUPPLIED, SIGNED, tmp_path)


def test_secure_boot_needs_a_signed_addon(tmp_path):
    write(tmp_path / VARIABLE, b"\6\0\0\0\1")
    with pytest.raises(ConfigError, match="nosmt needs a signed add-on"):
        loader.prepare(KernelArguments(("quiet", "nosmt")), SIGNED, tmp_path)
    assert not (tmp_path / "boot").exists()


def test_grub_gets_the_arguments_of_a_supplied_addon(tmp_path):
    assert loader.prepare(SUPPLIED, SIGNED, tmp_path)
    block = (tmp_path / "boot/loader/bios-arguments.env").read_bytes()
    assert block.split(b"\n")[:2] == [b"# GRUB Environment Block", b"added=strake.added nosmt"]


@pytest.mark.parametrize(
    ("stored", "new", "is_refused"),
    [
        (None, "owner", True),
        ("owner", "owner", False),
        ("owner", "brand", True),
        (None, "brand", False),
    ],
)
def test_an_addon_that_changes_pcr_7_waits_for_the_owner(tmp_path, stored, new, is_refused):
    def signed(arguments, key):
        return testkit.program({".cmdline": arguments}, [testkit.certificate(key)])

    testkit.boot(tmp_path, "on")
    device, path = testkit.encrypt(tmp_path), tmp_path / "boot/loader/addons/my.addon.efi"
    write(tmp_path / "boot/EFI/Linux/os_1.0.0.efi", testkit.uki(None, SIGNED))
    if stored:
        write(path, signed(b"old", stored))
    config = KernelArguments(addons=(("my.addon.efi", signed(b"nosmt", new)),))
    if is_refused:
        with pytest.raises(ConfigError, match=r"not unlock STATE.*encryption allow-change"):
            loader.prepare(config, SIGNED, tmp_path)
        assert "nosmt" not in reboot(tmp_path)
        testkit.write_tokens(device, {"1": {"type": "systemd-tpm2", "keyslots": ["1"]}})
        pcr7.write(tmp_path, pcr7.Consent("the last boot", {"STATE": [pcr7.Binding(())]}))
    assert loader.prepare(config, SIGNED, tmp_path)
    assert "nosmt" in reboot(tmp_path)
    assert not is_refused or pcr7.read(tmp_path).boot == pcr7.boot_id(tmp_path)
