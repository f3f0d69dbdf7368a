from contextlib import nullcontext

import pytest

from services.lib.disk.testkit import luks_header, policy_key, uki
from services.lib.release.version import Version
from services.update.errors import UnsupportedError
from services.update.install.encryption import require_unlockable

OURS, OTHER = policy_key(1), policy_key(2)
OLD = {".cmdline": b"quiet"}
UNSIGNED = {**OLD, ".pcrpkey": OURS}
SIGNED = {**UNSIGNED, ".pcrsig": b"{}"}


@pytest.mark.parametrize(
    ("enrolled", "crypttab", "sections", "cause"),
    [
        (None, "", OLD, ""),
        ([OURS], "", SIGNED, ""),
        ([OTHER, OURS], "", SIGNED, ""),
        ([OURS], "", OLD, "STATE is encrypted, and that release does not support"),
        ([OURS], "", UNSIGNED, "no signed TPM policy"),
        ([OTHER], "", SIGNED, "another key"),
        ([OTHER, None], "", UNSIGNED, ""),
        ([], "", UNSIGNED, ""),
        ([], "", OLD, "does not support"),
        (None, "data UUID=1 none luks\n", OLD, "data is encrypted"),
        (None, "data UUID=1\n", UNSIGNED, ""),
        (None, "# a b\n\nusb UUID=1 none luks,nofail\n", OLD, ""),
    ],
)
def test_only_a_release_that_cannot_unlock_is_refused(
    tmp_path, enrolled, crypttab, sections, cause
):
    (tmp_path / "uki").write_bytes(uki(sections))
    (tmp_path / "crypttab").write_text(crypttab)
    if enrolled is not None:
        (tmp_path / "state").write_bytes(luks_header(*enrolled))
        (tmp_path / "flag").write_text(f"{tmp_path}/state\n")
    with pytest.raises(UnsupportedError, match=cause) if cause else nullcontext():
        require_unlockable(
            tmp_path / "uki", Version(1, 0, 0), tmp_path / "flag", tmp_path / "crypttab"
        )
