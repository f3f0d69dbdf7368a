"""/etc/ca-certificates.conf, which selects the shipped CAs to trust (update-ca-certificates(8)).

Each line names a file under /usr/share/ca-certificates, and `!` before the name distrusts it. On
Debian, the package's postinst script keeps the list up to date. Here `update` does that.
"""

from __future__ import annotations

from collections.abc import Collection
from dataclasses import dataclass
from pathlib import PurePosixPath


@dataclass(frozen=True, slots=True)
class CaSelection:
    """The new text of the file, the names that it trusts, and the lines that name no shipped CA."""

    text: str
    trusted: frozenset[str]
    unknown: tuple[str, ...]


def names(text: str) -> set[str]:
    """Return all names in a file, trusted or not."""
    return {name for line in text.splitlines() if (name := _name(line))}


def update(text: str, base: str, image: str, distrust: Collection[str] = ()) -> CaSelection:
    """Bring the local file `text` up to date with the image's, and distrust more CAs.

    A CA whose line was deleted is distrusted, unless the file has only `!` lines. A CA that is new
    in the image is trusted, unless all others are distrusted.
    """
    shipped = names(image)
    in_base = names(base)
    by_stem = {PurePosixPath(name).stem: name for name in shipped}

    def resolve(line: str) -> str:
        """Return the CA that a line names, even if its directory or suffix is missing."""
        name = _name(line)
        stem = PurePosixPath(name).name.removesuffix(".crt").removesuffix(".pem")
        return name if name in shipped else by_stem.get(stem, name)

    lines = text.removeprefix("\ufeff").splitlines()
    listed = {resolve(line) for line in lines} - {""}
    denied = {resolve(line) for line in lines if _is_denied(line)}
    denied = _with_implied_distrust(denied, listed, in_base, shipped)
    denied_by_image = {_name(line) for line in image.splitlines() if _is_denied(line)}
    denied |= denied_by_image - listed
    denied |= set(distrust)

    result = []
    unknown = []
    for line in [*lines, *sorted(shipped - listed)]:
        name = resolve(line)
        if name in shipped:
            result.append(f"!{name}" if name in denied else name)
        elif name not in in_base or _is_denied(line):
            # Keep comments and unknown names. The line of a CA that the release dropped is kept
            # only if it has a `!`, because distrust must outlast a rollback.
            result.append(line)
            if name:
                unknown.append(line.strip())
    return CaSelection(
        "".join(f"{line}\n" for line in result), frozenset(shipped - denied), tuple(unknown)
    )


def _with_implied_distrust(
    denied: set[str], listed: set[str], in_base: set[str], shipped: set[str]
) -> set[str]:
    trusted_by_name = (listed - denied) & (in_base | shipped)
    only_denies = bool(denied) and not trusted_by_name
    if not only_denies:
        denied = denied | (in_base - listed)  # The lines that were deleted.
    all_others_denied = bool(in_base) and (in_base & shipped) <= denied
    if all_others_denied:
        denied = denied | (shipped - listed)
    return denied


def _name(line: str) -> str:
    line = line.strip()
    return "" if line.startswith("#") else line.removeprefix("!").strip()


def _is_denied(line: str) -> bool:
    return line.lstrip().startswith("!")
