import base64
import io
import json
import struct

import pytest

from services.lib.errors import StrakeError
from services.lib.secureboot import boot_files, esp, firmware, pcr7, sbat, signed, testkit
from services.lib.secureboot.signature_lists import parse
from services.lib.secureboot.testkit import BRAND, MICROSOFT, certificate


def test_a_damaged_list_keeps_the_entries_before_it():
    data = testkit.key_database([BRAND, MICROSOFT])
    assert parse(data).certificates == (BRAND, MICROSOFT)
    for size in range(len(data)):
        assert parse(data[:size]).certificates in ((), (BRAND,))
    assert parse(bytes(100)).certificates == ()


@pytest.mark.parametrize("state", ["on", "off", "setup", "unsupported"])
def test_the_state(tmp_path, state):
    assert testkit.boot(tmp_path, state).state == state


def test_a_long_list_of_owner_keys_is_read_whole(tmp_path):
    found = testkit.boot(tmp_path, "on", owner_keys=[])
    assert (found.where(MICROSOFT), found.where(BRAND)) == ("db", None)
    found.write("MokListRT1", firmware.SHIM, testkit.key_database([BRAND]))
    assert found.where(BRAND) == "mok"


def test_only_the_shim_accepts_an_owner_key(tmp_path):
    found, loader = testkit.boot(tmp_path, "on", owner_keys=[BRAND]), io.BytesIO(testkit.loader())
    assert found.accepts(io.BytesIO(testkit.shim()), by_shim=False)
    assert found.accepts(loader, by_shim=True)
    assert not found.accepts(loader, by_shim=False)
    assert not found.accepts(io.BytesIO(b"no program"), by_shim=True)


def test_a_new_key_with_the_old_name_is_not_trusted(tmp_path):
    loader = io.BytesIO(testkit.loader(signer=certificate("brand again")))
    assert not testkit.boot(tmp_path, "on", db=[BRAND]).accepts(loader, by_shim=False)


def test_dbx_revokes_a_program_by_its_digest(tmp_path):
    found, shim = testkit.boot(tmp_path, "on"), io.BytesIO(testkit.shim())
    header = bytes.fromhex("2616c4c14c509240aca941f936934328") + struct.pack("<III", 76, 0, 48)
    found.write("dbx", firmware.DATABASES, header + bytes(16) + signed.digest(shim))
    assert not found.accepts(shim, by_shim=False)
    assert found.accepts(io.BytesIO(testkit.shim("16.2")), by_shim=False)


def test_a_level_revokes_lower_generations():
    level = sbat.level_of(io.BytesIO(testkit.shim(level="systemd-stub,2")))
    assert level == {"sbat": 1, "systemd-stub": 2}
    old, new = (io.BytesIO(testkit.uki(None, generation=each)) for each in (1, 2))
    assert sbat.revoked(old, level) == ["systemd-stub has generation 1, and needs 2"]
    assert sbat.revoked(new, level) == []


def test_boot_files_survive_the_uki_and_damage_is_noticed():
    files = testkit.boot_files()
    uki = testkit.uki(files)
    assert boot_files.of(io.BytesIO(uki)) == files
    assert boot_files.of(io.BytesIO(testkit.uki(None))) is None
    at = uki.index(files.pack()) + 200
    with pytest.raises(ValueError, match="damaged"):
        boot_files.of(io.BytesIO(uki[:at] + b"damage" + uki[at + 6 :]))


def test_the_running_uki_is_not_one_whose_version_only_begins_alike(tmp_path):
    names = {f"EFI/Linux/os_{each}.efi": f"version={each}" for each in ("1.0.1", "1.0.10")}
    testkit.write(tmp_path, {name: testkit.uki(None, line) for name, line in names.items()})
    assert esp.running_uki(tmp_path, b"version=1.0.10 added\n").name == "os_1.0.10.efi"
    assert esp.running_uki(tmp_path, b"version=1.0.1\n").name == "os_1.0.1.efi"


def test_only_volumes_that_need_pcr_7_are_at_risk(tmp_path):
    def header(pin, config):
        return base64.urlsafe_b64encode(json.dumps({"clevis": {"pin": pin, pin: config}}).encode())

    credential = struct.pack("<24xI4x16xQ", 12, 1 << 7)
    share = header("systemd", {"credential": base64.b64encode(credential).decode()}).decode()
    protected = header("sss", {"jwe": [f"{share}.iv.data"]}).decode().rstrip("=")
    volumes = {
        "plain": {"type": "systemd-tpm2", "tpm2-pcrs": []},
        "bound": {"type": "systemd-tpm2", "tpm2-pcrs": [0, 7]},
        "shared": {"type": "clevis", "jwe": {"protected": protected}},
    }
    for name, token in volumes.items():
        testkit.write_tokens(tmp_path / "dev" / name, {"0": token | {"keyslots": ["0"]}})
    lines = "".join(f"{name} /dev/{name}\n" for name in (*volumes, "absent"))
    testkit.write(tmp_path, {"etc/crypttab": lines.encode()})
    testkit.encrypt(tmp_path)
    assert pcr7.at_risk(tmp_path) == ["bound", "shared", "STATE"]
    (tmp_path / pcr7.RECORD).write_text("[]")
    with pytest.raises(StrakeError, match="damaged"):
        pcr7.at_risk(tmp_path)
