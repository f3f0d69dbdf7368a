import base64
import random
from contextlib import suppress

import pytest

from services.config.encryption import change, cryptsetup
from services.config.encryption.testkit import Cryptenroll, PowerCutError
from services.lib.disk import luks
from services.lib.disk.testkit import policy_key
from services.lib.secureboot import pcr7, testkit


@pytest.fixture
def tpm(tmp_path, monkeypatch):
    monkeypatch.setattr(change, "run", mock := Cryptenroll())
    monkeypatch.setattr(cryptsetup, "_MEMORY", str(tmp_path))
    return mock


def bindings(device):
    return sorted(map(pcr7.Binding.of, luks.tokens(device, luks.TPM_TOKEN)))


def reboot(root):
    testkit.write(root, {"proc/sys/kernel/random/boot_id": f"{pcr7.boot_id(root)}+".encode()})


@pytest.mark.parametrize("seed", range(6))
def test_power_cuts_never_lock_a_volume_or_leave_a_weak_slot_unrecorded(tmp_path, tpm, seed):
    rng, state, data = random.Random(seed), testkit.encrypt(tmp_path), tmp_path / "dev/data"
    (token,) = luks.tokens(state, luks.TPM_TOKEN)
    second = {"keyslots": ["2"], "tpm2_pubkey": base64.b64encode(policy_key(2)).decode()}
    testkit.write_tokens(state, {"1": token, "2": token | second})
    own = {"type": luks.TPM_TOKEN, "keyslots": ["0"], "tpm2-pcrs": [0, 7]}
    testkit.write_tokens(data, {"0": own})
    testkit.write(tmp_path, {"etc/crypttab": b"data /dev/data\n"})
    original = [bindings(state), bindings(data)]
    for number in range(8):
        tpm.calls_left = rng.choice((-1, -1, *range(8)))
        with suppress(PowerCutError):
            change.finish(tmp_path)
            if rng.random() < 0.7:
                change.allow(tmp_path)
                assert pcr7.at_risk(tmp_path) == change.finish(tmp_path) == []
                tpm.pcr = f"value {number}"
        reboot(tmp_path)
        for name, device in (("STATE", state), ("data", data)):
            assert tpm.unlocks(device)
            weak = {each for each in bindings(device) if 7 not in each.pcrs}
            assert not weak or weak <= set(pcr7.read(tmp_path).volumes[name])
    tpm.calls_left = -1
    change.finish(tmp_path)
    assert [bindings(state), bindings(data)] == original
    assert tpm.unlocks(state)
    assert pcr7.read(tmp_path) is None


def test_a_boot_with_mokmanager_is_not_bound_to(tmp_path, tpm):
    testkit.encrypt(tmp_path)
    testkit.boot(tmp_path, "on")
    change.allow(tmp_path)
    reboot(tmp_path)
    log = tmp_path / "sys/kernel/security/tpm0/binary_bios_measurements"
    testkit.write(log.parent, {log.name: "\\mmx64.efi\\mmaa64.efi".encode("utf-16-le")})
    assert change.finish(tmp_path) == []
    log.write_bytes(b"")
    assert change.finish(tmp_path) == ["STATE"]


def test_a_binding_with_a_pin_is_named_and_not_weakened(tmp_path, tpm):
    state = testkit.encrypt(tmp_path)
    (token,) = luks.tokens(state, luks.TPM_TOKEN)
    testkit.write_tokens(state, {"1": token | {"tpm2-pin": True}})
    before = state.read_bytes()
    assert change.describe(change.allow(tmp_path)).startswith("warning: STATE has a TPM binding")
    assert (state.read_bytes(), pcr7.at_risk(tmp_path)) == (before, [])
