"""Convert the copyright file of a Debian package to an SPDX licence expression.

A machine-readable file (DEP-5, "copyright-format/1.0") names a licence for each group of files, and
the package's expression joins them with AND. A short name that corresponds to an SPDX licence
becomes its SPDX identifier. Any other name becomes a LicenseRef with the licence text. A file that
is not machine-readable becomes a single LicenseRef with the full text, which is more useful than a
guess.
"""

from __future__ import annotations

import hashlib
import re
from collections.abc import Mapping
from dataclasses import dataclass
from types import MappingProxyType

from debian.deb822 import Deb822

_FORMAT = re.compile(r"\s*Format(-Specification)?:", re.IGNORECASE)
_VERSIONED = re.compile(r"(A|L)?GPL-v?(\d)(\.\d)?(\.0)?(\+|-or-later|-only)?", re.IGNORECASE)
"""Matches names such as GPL-2+ and LGPL-2.1-only."""
_FREE_DOCUMENTATION = re.compile(r"GFDL-NIV-1\.(\d)(\+)?|GFDL-1\.(\d)(\+)?-no-invariants?")
"""Matches two spellings of the same licence: GFDL-NIV-1.3+ and GFDL-1.3+-no-invariant."""
_STATEMENT = re.compile(r"(?:copyright\b|©|\(c\)).*(?:\b(?:19|20)\d\d\b|©|\(c\) \w)", re.IGNORECASE)
"""Matches `Copyright` or its sign, if a year or a sign follows, as in `Copyright 2004 Jane Doe`."""
_YEAR = re.compile(r"\s+(?:\(c\)|©)?\s*(?:19|20)\d\d\b.*[a-z]{3}", re.IGNORECASE)
"""Matches an indented line with a year and a name, such as `  2004-2010 Jane Doe`."""
_SLUG = re.compile(r"[^A-Za-z0-9.-]+")

_SPDX_IDS = (
    "0BSD AFL-2.1 Apache-1.1 Apache-2.0 Artistic-1.0 Artistic-2.0 Beerware BSD-1-Clause "
    "BSD-2-Clause BSD-3-Clause BSD-3-Clause-Attribution BSD-4-Clause BSD-4-Clause-UC BSL-1.0 "
    "BSD-Source-Code CC-BY-3.0 CC-BY-4.0 CC-BY-SA-3.0 CC-BY-SA-4.0 CC0-1.0 CDDL-1.0 curl "
    "FSFAP FSFUL FSFULLR FTL HPND ICU IJG ISC Latex2e Libpng MIT MIT-0 MIT-CMU MPL-1.1 MPL-2.0 "
    "NCSA NTP OFL-1.1 OLDAP-2.8 OpenSSL PostgreSQL PSF-2.0 Python-2.0 RSA-MD Ruby Spencer-94 "
    "TCP-wrappers TCL TU-Berlin-1.0 Unicode-3.0 Unicode-DFS-2016 Unlicense Vim W3C WTFPL X11 "
    "Xnet Zlib ZPL-2.1"
)
_KNOWN: Mapping[str, str] = MappingProxyType(
    {
        **{name.lower(): name for name in _SPDX_IDS.split()},
        "apache-2": "Apache-2.0",
        "artistic": "Artistic-1.0",
        "bsd-4-clause-cmu": "BSD-4-Clause",
        "bsl": "BSL-1.0",
        "cc0": "CC0-1.0",
        "expat": "MIT",
        "openldap-2.8": "OLDAP-2.8",
        "psf-2": "PSF-2.0",
        "python": "Python-2.0",
    }
)
_EXCEPTIONS: Mapping[tuple[str, str], str] = MappingProxyType(
    {
        ("GPL-2.0", "autoconf"): "Autoconf-exception-2.0",
        ("GPL-3.0", "autoconf"): "Autoconf-exception-3.0",
        ("GPL-2.0", "libtool"): "Libtool-exception",
        ("GPL-2.0", "linux-syscall-note"): "Linux-syscall-note",
        ("GPL-2.0", "bison"): "Bison-exception-2.2",
        ("GPL-3.0", "bison"): "Bison-exception-2.2",
        ("GPL-3.0", "gcc"): "GCC-exception-3.1",
    }
)
"""SPDX's exception for a licence and the word in a name such as `GPL-3+ with Bison exception`."""


@dataclass(frozen=True, slots=True)
class Licences:
    """An SPDX expression, and the text of each LicenseRef in it."""

    expression: str
    texts: Mapping[str, str]


def read(package: str, text: str) -> Licences:
    """Parse a copyright file. `package` names the LicenseRef if the file lists no licences."""
    if not _FORMAT.match(text):
        reference = _reference(package, text)
        return Licences(reference, {reference: text.strip()})
    bodies: dict[str, str] = {}  # The text of each licence, by its short name.
    used: dict[str, None] = {}  # The names that apply to some files, as an ordered set.
    # `debian.copyright` would refuse the files that name an older draft of the format.
    for paragraph in Deb822.iter_paragraphs(text.splitlines()):
        name, body = _licence_field(paragraph)
        if body.strip():
            bodies.setdefault(name, body)
        if name and "Files" in paragraph:
            used[name] = None
    refs: dict[str, str] = {}
    names = list(used) or list(bodies)
    terms = {_expression(name, bodies, refs) for name in names}
    if not terms:
        reference = _reference(package, text)
        return Licences(reference, {reference: text.strip()})
    return Licences(_joined(terms, " AND "), refs)


def statements(text: str) -> str:
    """Return the copyright statements of a copyright file, one on each line and each only once.

    In a file that is not machine-readable, they are the lines that look like one.
    """
    lines: list[str] = []
    if _FORMAT.match(text):
        for paragraph in Deb822.iter_paragraphs(text.splitlines()):
            lines += paragraph.get("Copyright", "").splitlines()
    if not lines:
        lines = [line for line in text.splitlines() if _STATEMENT.search(line) or _YEAR.match(line)]
    plain = (" ".join("".join(filter(_is_text, line)).split()) for line in lines)
    return "\n".join(dict.fromkeys(line for line in plain if line not in ("", ".")))


def _is_text(char: str) -> bool:
    return char.isprintable() or char.isspace()


def spdx_id(name: str) -> str:
    """Return the SPDX identifier for a DEP-5 short name, or an empty string if there is none."""
    known = _KNOWN.get(name.lower())
    if known:
        return known
    if match := _VERSIONED.fullmatch(name):
        prefix, major, minor, _, ending = match.groups("")
        suffix = "or-later" if ending.lower() in ("+", "-or-later") else "only"
        return f"{prefix.upper()}GPL-{major}{minor or '.0'}-{suffix}"
    if match := _FREE_DOCUMENTATION.fullmatch(name):
        minor = match[1] or match[3]
        has_plus = match[2] or match[4]
        return f"GFDL-1.{minor}-no-invariants-{'or-later' if has_plus else 'only'}"
    return ""


def _expression(name: str, bodies: Mapping[str, str], refs: dict[str, str]) -> str:
    """Convert a License field, such as `GPL-2+ or Artistic, and BSD-3-clause`.

    An operator that follows a comma has the lowest precedence. The text of each LicenseRef in the
    result is added to `refs`.
    """
    for operator in ("or", "and"):
        parts = re.split(rf",\s*{operator}\s+", name)
        if len(parts) > 1:
            return _operation(parts, operator, bodies, refs)
    for operator in ("or", "and"):
        parts = re.split(rf"\s+{operator}\s+", name)
        if len(parts) > 1:
            return _operation(parts, operator, bodies, refs)
    return _single(name, bodies, refs)


def _operation(
    parts: list[str], operator: str, bodies: Mapping[str, str], refs: dict[str, str]
) -> str:
    terms = {_expression(part.strip(), bodies, refs) for part in parts}
    return _joined(terms, f" {operator.upper()} ")


def _single(name: str, bodies: Mapping[str, str], refs: dict[str, str]) -> str:
    """Convert the name of one licence, such as `Expat` or `GPL-3+ with Bison exception`."""
    base, has_exception, exception = name.partition(" with ")
    licence_id = spdx_id(base)
    if licence_id and not has_exception:
        return licence_id
    if licence_id:
        family = re.sub("-(only|or-later)$", "", licence_id)
        word = exception.lower().removesuffix(" exception").removesuffix("-data").strip()
        if exception_id := _EXCEPTIONS.get((family, word)):
            return f"{licence_id} WITH {exception_id}"
    text = bodies.get(name, "") or f"{name}: the package's copyright file has no text for it."
    reference = _reference(name, text)
    refs[reference] = text
    return reference


def _reference(name: str, text: str) -> str:
    """Return a LicenseRef identifier that depends only on the name and the text."""
    digest = hashlib.sha256(text.encode()).hexdigest()[:8]
    return f"LicenseRef-Debian-{_SLUG.sub('-', name).strip('-')[:60]}-{digest}"


def _joined(terms: set[str], operator: str) -> str:
    if len(terms) == 1:
        return next(iter(terms))
    return operator.join(
        f"({term})" if " AND " in term or " OR " in term else term for term in sorted(terms)
    )


def _licence_field(paragraph: Deb822) -> tuple[str, str]:
    """Return the short names and the text in a paragraph's License field. Both may be empty."""
    name, *lines = paragraph.get("License", "").split("\n")
    # Each line of the text is indented by one character, and a dot stands for an empty line.
    body = "\n".join("" if line.strip() == "." else line[1:] for line in lines)
    return " ".join(name.split()), body.strip("\n")
