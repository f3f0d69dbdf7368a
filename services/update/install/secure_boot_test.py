from contextlib import nullcontext

import pytest

from services.lib.release import architectures
from services.lib.release.version import parse_version
from services.lib.secureboot import pcr7, testkit
from services.lib.secureboot.boot_files import Places
from services.lib.secureboot.esp import Esp
from services.lib.secureboot.firmware import SHIM
from services.update.errors import UnsupportedError
from services.update.install.secure_boot import require_accepted

ENROLLED, UNKNOWN = testkit.certificate("enrolled"), testkit.certificate("unknown")
PLACES = Places(architectures.DEFAULT)


@pytest.mark.parametrize(
    ("state", "signers", "situation", "refusal"),
    [
        ("on", [testkit.BRAND], "encrypted", ""),
        ("on", [ENROLLED], "", ""),
        ("off", [], "encrypted revoked", ""),
        ("on", [], "", "that build is not signed"),
        ("on", [UNKNOWN], "", "is not enrolled"),
        ("on", [ENROLLED], "encrypted", "would not unlock STATE"),
        ("on", [testkit.BRAND], "revoked", "the shim has revoked"),
        ("on", [testkit.BRAND], "new-shim", "the shim has revoked"),
    ],
)
def test_a_release_must_boot_without_an_operator(tmp_path, state, signers, situation, refusal):
    firmware = testkit.boot(tmp_path, state, owner_keys=[testkit.BRAND, ENROLLED])
    if "encrypted" in situation:
        testkit.encrypt(tmp_path)
    if "revoked" in situation:
        firmware.write("SbatLevelRT", SHIM, b"sbat,1,2030010100\nsystemd-stub,2\n")
    shim = testkit.shim(level="systemd-stub,2" if "new-shim" in situation else "shim,4")
    new = testkit.program({".sbat": b"systemd-stub,1,systemd\n"}, signers)
    programs = {PLACES.first: shim, PLACES.second: testkit.loader()}
    testkit.write(tmp_path, {"new": new, "running": testkit.uki(None), **programs})
    ukis = (tmp_path / "new", tmp_path / "running")
    with pytest.raises(UnsupportedError, match=refusal) if refusal else nullcontext():
        require_accepted(firmware, Esp(tmp_path, PLACES), *ukis, parse_version("400.0.0"))


@pytest.mark.parametrize(
    ("state", "brand", "given_in", "refusal"),
    [
        ("off", None, "first", "too old to end"),
        ("on", None, "first", "too old to end"),
        ("on", testkit.BRAND, "first", ""),
        ("on", ENROLLED, "first", ""),
        ("on", ENROLLED, "the last boot", "is about to end"),
    ],
    ids=["off-old", "on-old", "same-key", "other-key", "earlier-consent"],
)
def test_an_allowed_change_must_last_until_the_next_boot_and_end_then(
    tmp_path, state, brand, given_in, refusal
):
    firmware = testkit.boot(tmp_path, state, owner_keys=[testkit.BRAND, ENROLLED])
    token = {"type": "systemd-tpm2", "keyslots": ["1"], "tpm2-pcrs": []}
    testkit.write_tokens(testkit.encrypt(tmp_path), {"1": token})
    pcr7.write(tmp_path, pcr7.Consent(given_in, {"STATE": [pcr7.Binding(())]}))
    new = testkit.uki(brand and testkit.boot_files(brand=brand))
    testkit.write(tmp_path, {"new": new, "running": testkit.uki(testkit.boot_files())})
    ukis = (tmp_path / "new", tmp_path / "running")
    with pytest.raises(UnsupportedError, match=refusal) if refusal else nullcontext():
        require_accepted(firmware, Esp(tmp_path, PLACES), *ukis, parse_version("400.0.0"))
