"""systemd's rules for finding an extension's release file, and for comparing it with the OS."""

import pytest

from services.lib.release.version import Version
from services.update.extensions.host import CONFEXT, SYSEXT, assignments
from services.update.extensions.matching import mismatch, os_release_of
from services.update.extensions.mounting import read_directory

SYSTEM = os_release_of(Version(324, 0, 1), {"ID": "acme"})


@pytest.mark.parametrize(
    ("fields", "objection"),
    [
        ("ID=acme SYSEXT_LEVEL=324", ""),
        ("ID='acme' SYSEXT_LEVEL=\"324\" VERSION_ID=1", ""),
        ("ID=acme VERSION_ID=324.0.1", ""),
        ("ID=_any SYSEXT_LEVEL=1.0 ARCHITECTURE=x86-64", ""),
        ("ID=_any ARCHITECTURE=_any", ""),
        ("ID=acme SYSEXT_LEVEL=323 VERSION_ID=324.0.1", "SYSEXT_LEVEL=323"),
        ("ID=acme VERSION_ID=324.0.0", "VERSION_ID=324.0.0"),
        ("ID=acme", "no VERSION_ID"),
        ("SYSEXT_LEVEL=324", "no ID"),
        ("ID=flatcar SYSEXT_LEVEL=324", "ID=flatcar"),
        ("ID=_any ARCHITECTURE=x86_64", "ARCHITECTURE=x86_64"),
        ("ID=_any SYSEXT_SCOPE=initrd", "SYSEXT_SCOPE"),
        ("", "no extension-release file"),
    ],
)
def test_rules(fields, objection):
    found = mismatch(assignments(fields.replace(" ", "\r\n")), SYSTEM, SYSEXT)
    assert objection in found and bool(found) == bool(objection)


def test_a_configuration_extension_is_tied_to_the_version():
    fields = {"ID": "acme", "SYSEXT_LEVEL": "324", "CONFEXT_LEVEL": "324"}
    assert "no VERSION_ID" in mismatch(fields, SYSTEM, CONFEXT)


@pytest.mark.parametrize(
    ("image", "expected"),
    [("tools", "tools"), ("tools_2", "tools"), ("tools+3", "tools"), ("tools-2", ""), ("b", "")],
)
def test_the_release_file_has_the_name_of_the_image(tmp_path, image, expected):
    for name in ("tools", "a"):
        (tmp_path / f"extension-release.{name}").write_text("ID=_any\n")
    assert read_directory(tmp_path, image).name == expected
