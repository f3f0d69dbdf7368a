"""Licences of the locked Python packages, read from their wheel metadata.

`tools.pylock` writes `3rdparty/python/licences.toml`, which has one row per pinned version:

    "click==8.5.1" = "BSD-3-Clause"

The value is an SPDX expression, or empty if the metadata does not determine one. The sources are,
in order (core metadata 2.4, PEP 639): License-Expression, a well-known spelling in License, and a
classifier that means exactly one licence. Multiple classifiers are ambiguous (AND or OR), so with
them only License-Expression counts.
"""

from __future__ import annotations

import email
import re
import zipfile
from collections.abc import Iterable, Iterator, Mapping
from pathlib import Path

from services.lib.text import textfile, toml

FILE = "licences.toml"
_HEADER = "# Written by `python -m tools.pylock`; tools/wheel_licences.py tells more.\n"
_PIN = re.compile(r"^([a-z0-9][a-z0-9-]*==[^\s;\\]+)", re.MULTILINE)
_SPELLINGS: Mapping[str, str] = {
    "3-clause bsd license": "BSD-3-Clause",
    "apache 2": "Apache-2.0",
    "apache 2.0": "Apache-2.0",
    "apache license 2.0": "Apache-2.0",
    "apache license, version 2.0": "Apache-2.0",
    "apache-2.0": "Apache-2.0",
    "bsd-2-clause": "BSD-2-Clause",
    "bsd-3-clause": "BSD-3-Clause",
    "gpl-2.0-or-later": "GPL-2.0-or-later",
    "lgpl-2.1-or-later": "LGPL-2.1-or-later",
    "lgpl-2.1-only": "LGPL-2.1-only",
    "mit": "MIT",
    "mit license": "MIT",
    "mpl-2.0": "MPL-2.0",
    "psf-2.0": "PSF-2.0",
    "psfl": "PSF-2.0",
    "unlicense": "Unlicense",
}
_CLASSIFIERS: Mapping[str, str] = {
    "Apache Software License": "Apache-2.0",
    "ISC License (ISCL)": "ISC",
    "MIT License": "MIT",
    "Mozilla Public License 2.0 (MPL 2.0)": "MPL-2.0",
    "Python Software Foundation License": "PSF-2.0",
    "The Unlicense (Unlicense)": "Unlicense",
}


def licence(metadata: str) -> str:
    """Return the SPDX expression for a METADATA file, or an empty string if it is uncertain."""
    fields = email.message_from_string(metadata)
    if expression := fields.get("License-Expression"):
        return str(expression).strip()
    classified = [line for line in fields.get_all("Classifier", []) if line.startswith("License ")]
    if len(classified) > 1:
        return ""
    known = _SPELLINGS.get(str(fields.get("License", "")).strip().lower(), "")
    title = classified[0].removeprefix("License :: OSI Approved :: ") if classified else ""
    return known or _CLASSIFIERS.get(title, "")


def read_wheel_licences(directory: Path) -> Iterator[tuple[str, str]]:
    """Yield the pin and the licence of every wheel in a directory."""
    for path in sorted(directory.glob("*.whl")):
        name, version, *_ = path.name.split("-")
        with zipfile.ZipFile(path) as wheel:
            text = wheel.read(f"{name}-{version}.dist-info/METADATA").decode("utf-8", "replace")
        yield f"{re.sub(r'[-_.]+', '-', name).lower()}=={version}", licence(text)


def pins(lock: str) -> list[str]:
    """Return `name==version` for every package in a lock."""
    return _PIN.findall(lock)


def load(path: Path) -> dict[str, str]:
    """Return the licence of each pin. A missing file counts as empty."""
    if not path.is_file():
        return {}
    with toml.parse(textfile.read(path), str(path)) as top:
        return top.mapping()


def render(licences: Mapping[str, str], all_pins: Iterable[str]) -> str:
    """Return the contents of licences.toml for the given pins."""
    rows = (f"{toml.quote(pin)} = {toml.quote(licences.get(pin, ''))}\n" for pin in all_pins)
    return _HEADER + "".join(sorted(set(rows)))
