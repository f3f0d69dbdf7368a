"""Compilation of the policy, and the generated files that the image needs beside it."""

from __future__ import annotations

from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.proc import ProgramFailed, run
from tools.selinux import labels

VERSION = 33
"""The binary format. This is the newest one that Linux 6.12 reads."""
_ROOT = "usr/lib/selinux/etc/minimal"
BINARY = f"{_ROOT}/policy/policy.{VERSION}"
_CATEGORIES = [f"c{number}" for number in range(1024)]


def image_files(
    sources: Path, table: str, scratch: Path, secilc: str | Path = "secilc"
) -> dict[str, bytes]:
    """Compile the CIL files in `sources` with the label table, and return the files by path.

    Raises:
        StrakeError: the table or the policy is invalid, or a `neverallow` rule is violated.
    """
    rules = labels.parse(table)
    generated = scratch / "generated.cil"
    binary = scratch / "policy"
    generated.write_text(_categories() + labels.transitions(rules))
    options = [f"--policyvers={VERSION}", f"--output={binary}", "--filecontext=/dev/null"]
    try:
        run([secilc, *options, *sorted(sources.glob("*.cil")), generated])
    except ProgramFailed as error:
        details = "".join(f"\n  {line}" for line in error.tail.splitlines())
        raise StrakeError(
            f"the SELinux policy does not compile:{details}",
            f"fix os/selinux/policy, or the types in /{labels.TABLE}",
        ) from None
    return {
        BINARY: binary.read_bytes(),
        f"{_ROOT}/contexts/files/file_contexts": labels.file_contexts(rules).encode(),
        "usr/lib/tmpfiles.d/selinux-labels.conf": labels.tmpfiles(rules).encode(),
    }


def _categories() -> str:
    """Return the CIL that declares the MCS categories c0 to c1023, and their order."""
    declarations = "".join(f"(category {name})\n" for name in _CATEGORIES)
    return f"{declarations}(categoryorder ({' '.join(_CATEGORIES)}))\n"
