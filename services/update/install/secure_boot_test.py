from contextlib import nullcontext

import pytest

from services.lib import architectures
from services.lib.secureboot import testkit
from services.lib.secureboot.boot_files import Places
from services.lib.secureboot.esp import Esp
from services.lib.secureboot.firmware import SHIM
from services.lib.version import parse_version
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
