"""Decide from the files that a kernel's build used whether a CVE record concerns that kernel.

`tools.kernel.inputs` records the files. A record does not concern the kernel only if every file
that it names is source code, is in the source archive, and was neither compiled nor included.
"""

import enum
import json
import lzma
from collections.abc import Sequence
from typing import NamedTuple

from release.assurance.audit.model import AuditError, KernelInputs

KIND = "kernel-inputs"
"""The kind of the artifact that has the evidence."""

_FORMAT = 1
_MAX_SIZE = 64 << 20
_CODE = (".c", ".h", ".S", ".rs")
_ALWAYS_COMPILED = "init/main.c"
_MAX_NAMED = 8


class Use(enum.Enum):
    """What a build did with the files of a record. The value completes a sentence about one."""

    COMPILED = "is compiled into this kernel"
    INCLUDED = "is included by this kernel's code"
    ABSENT = "is not in this kernel's source, so its code may be in another file"
    OTHER = "is not source code, so the build does not show whether it matters"
    UNNAMED = "names no files"
    NOT_BUILT = "neither compiled nor included"


class Evidence(NamedTuple):
    """The use that decides, and a sentence about it."""

    use: Use
    text: str


def examine(files: Sequence[str], inputs: KernelInputs) -> Evidence:
    """Return the evidence for the files of a record."""
    if not files:
        return Evidence(Use.UNNAMED, f"The record {Use.UNNAMED.value}.")
    for use, found in (
        (Use.COMPILED, (name for name in files if name in inputs.compiled)),
        (Use.INCLUDED, (name for name in files if name in inputs.included)),
        (Use.ABSENT, (name for name in files if name not in inputs.archive)),
        (Use.OTHER, (name for name in files if not name.endswith(_CODE))),
    ):
        if (name := next(found, None)) is not None:
            return Evidence(use, f"{name} {use.value}.")
    more = f" and {len(files) - _MAX_NAMED} more files" if len(files) > _MAX_NAMED else ""
    named = ", ".join(files[:_MAX_NAMED]) + more
    build = f"The build of this kernel (sha256:{inputs.sha256[:12]})"
    return Evidence(Use.NOT_BUILT, f"{build} {Use.NOT_BUILT.value} {named}.")


def parse(data: bytes, where: str) -> KernelInputs:
    """Parse the kernel step's inputs.json.xz. Raises AuditError."""
    try:
        document = json.loads(lzma.LZMADecompressor().decompress(data, _MAX_SIZE))
        if document["format"] != _FORMAT:
            raise AuditError(f"{where} has an unknown format", "use a newer version of ./strake")
        lists = (frozenset(document[name]) for name in ("compiled", "included", "archive"))
        inputs = KernelInputs(str(document["sha256"]), *lists)
    except (lzma.LZMAError, LookupError, RecursionError, TypeError, ValueError) as error:
        raise AuditError(f"{where} is not a list of a kernel's source files") from error
    if _ALWAYS_COMPILED not in inputs.compiled:
        raise AuditError(f"{where} is incomplete: it does not list {_ALWAYS_COMPILED}")
    return inputs
