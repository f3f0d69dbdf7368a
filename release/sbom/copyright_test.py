from __future__ import annotations

import pytest

from release.sbom import copyright as licences

HEADER = "Format: https://www.debian.org/doc/packaging-manuals/copyright-format/1.0/\n\n"


def of(*fields: str) -> licences.Licences:
    """Parse a copyright file that has one Files paragraph for each given License field."""
    paragraphs = (f"Files: {n}\nCopyright: x\nLicense: {field}\n" for n, field in enumerate(fields))
    return licences.read("pkg", HEADER + "\n".join(paragraphs))


@pytest.mark.parametrize(
    ("name", "identifier"),
    [
        ("GPL-1", "GPL-1.0-only"),
        ("GPL-2+", "GPL-2.0-or-later"),
        ("GPL-2.0+", "GPL-2.0-or-later"),
        ("GPL-2.0-only", "GPL-2.0-only"),
        ("GPL-3.0-or-later", "GPL-3.0-or-later"),
        ("LGPL-2.1+", "LGPL-2.1-or-later"),
        ("LGPL-2", "LGPL-2.0-only"),
        ("AGPL-3", "AGPL-3.0-only"),
        ("Expat", "MIT"),
        ("BSD-3-clause", "BSD-3-Clause"),
        ("Apache-2", "Apache-2.0"),
        ("zlib", "Zlib"),
        ("GFDL-NIV-1.3+", "GFDL-1.3-no-invariants-or-later"),
        ("GFDL-1.3+-no-invariant", "GFDL-1.3-no-invariants-or-later"),
        ("GPL", ""),
        ("public-domain", ""),
        ("GPL-2 with something", ""),
    ],
)
def test_short_names(name: str, identifier: str) -> None:
    assert licences.spdx_id(name) == identifier


@pytest.mark.parametrize(
    ("fields", "expression"),
    [
        (["GPL-2"], "GPL-2.0-only"),
        (["GPL-2", "GPL-2", "Expat"], "GPL-2.0-only AND MIT"),
        (["GPL-2 or Expat"], "GPL-2.0-only OR MIT"),
        (["GPL-2 or Expat", "ISC"], "(GPL-2.0-only OR MIT) AND ISC"),
        (["GPL-2 or Expat and ISC"], "GPL-2.0-only OR (ISC AND MIT)"),
        (["GPL-2 or Expat, and ISC"], "(GPL-2.0-only OR MIT) AND ISC"),
        (["GPL-3+ with Autoconf exception"], "GPL-3.0-or-later WITH Autoconf-exception-3.0"),
        (["GPL-2+ with Libtool exception"], "GPL-2.0-or-later WITH Libtool-exception"),
        (["GPL-2+\n the text\n .\n of it"], "GPL-2.0-or-later"),
    ],
)
def test_expressions(fields: list[str], expression: str) -> None:
    found = of(*fields)
    assert found.expression == expression
    assert not found.texts


def test_an_unknown_licence_keeps_its_text() -> None:
    found = of("odd one\n Do as you like.\n .\n Really.")
    assert list(found.texts) == [found.expression]
    assert found.expression.startswith("LicenseRef-Debian-odd-one-")
    assert found.texts[found.expression] == "Do as you like.\n\nReally."


def test_standalone_license_paragraph() -> None:
    text = HEADER + "Files: *\nLicense: odd\n\nLicense: odd\n Do.\n"
    found = licences.read("pkg", text)
    assert found.texts == {found.expression: "Do."}


def test_unknown_exception_is_not_dropped() -> None:
    found = of("GPL-2+ with Foo exception")
    assert found.expression.startswith("LicenseRef-Debian-GPL-2-with-Foo-exception-")


@pytest.mark.parametrize("text", ["Written by me.\nYou may copy it.", "", HEADER + "Source: x\n"])
def test_other_files_are_one_licence_with_the_whole_text(text: str) -> None:
    found = licences.read("pkg", text)
    assert found.expression.startswith("LicenseRef-Debian-pkg-")
    assert found.texts == {found.expression: text.strip()}


def test_names_do_not_collide_when_texts_differ() -> None:
    one, other = of("odd\n a"), of("odd\n b")
    assert one.expression != other.expression
    assert of("odd\n a") == one


def test_statements_of_a_file_that_is_not_machine_readable() -> None:
    text = (
        "This package was made by somebody in 1999.\n\n"
        "Copyright (C) 1995-2024 The Authors\n          2003 Another Author\n\n"
        "The above copyright notice shall be included.\nCopyright (C) 1995-2024  The Authors\n"
    )
    assert licences.statements(text) == "Copyright (C) 1995-2024 The Authors\n2003 Another Author"
