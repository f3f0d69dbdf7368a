"""With Secure Boot enabled, only releases signed with the brand's key boot."""

from pathlib import Path

import pytest

from services.lib.disk import addon
from tests.harness.disks import RawDisk
from tests.harness.releases.derived import TEST_KEY, BootableRelease
from tests.harness.under_test.unpublished import signer_certificate
from tests.plugins.machines import LOGIN_TIMEOUT_S, Boot, log_in, root
from tools.image.boot import authenticode

ADDONS = "::/loader/addons"
REFUSED = r"(?i)access denied|security violation|image was not loaded|error loading"
VARIABLE = "/sys/firmware/efi/efivars/SecureBoot-8be4df61-93ca-11d2-aa0d-00e098032b8c"


@pytest.fixture
def certificate(image_dir: Path, tmp_path: Path) -> Path:
    """Return the certificate that signed the release."""
    signer = signer_certificate((image_dir / "strake.efi").read_bytes())
    assert signer is not None, "the UKI is not signed"
    (tmp_path / "release.crt").write_bytes(signer)
    return tmp_path / "release.crt"


def test_signed_release_boots_with_only_the_addon_of_its_own_key(
    boot: Boot, scratch: RawDisk, certificate: Path
) -> None:
    """One add-on is signed with the test key, which a brand's own release must refuse."""
    test_certificate = authenticode.read_certificate(TEST_KEY.with_suffix(".crt"))
    signer = authenticode.openssl_signer(TEST_KEY)
    signed = authenticode.sign_pe(addon.build("test.signed"), test_certificate, signer)
    scratch.mtools("mmd", ADDONS)
    scratch.mtools("mcopy", "-", f"{ADDONS}/a.addon.efi", stdin=signed)
    scratch.mtools("mcopy", "-", f"{ADDONS}/b.addon.efi", stdin=addon.build("test.unsigned"))
    has_test_key = authenticode.read_certificate(certificate) == test_certificate
    with boot("signed", scratch, secure_boot=certificate) as machine:
        log_in(machine, fatal=())
        added = [word for word in root(machine, "cat /proc/cmdline").split() if "test." in word]
        assert added == (["test.signed"] if has_test_key else [])
        assert root(machine, f"od -An -tu1 -j4 -N1 {VARIABLE}") == "1"


def test_altered_release_is_rejected(
    boot: Boot, scratch: RawDisk, release: BootableRelease, certificate: Path, tmp_path: Path
) -> None:
    (entry,) = scratch.entries()
    scratch.install("ROOT-B", release.derive(tmp_path), entry)
    with boot("altered", scratch, secure_boot=certificate) as machine:
        machine.console.wait_for(REFUSED, LOGIN_TIMEOUT_S)
        assert "Welcome to" not in machine.console.text
