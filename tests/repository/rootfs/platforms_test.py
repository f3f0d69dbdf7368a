"""Check that the conditions of strake-config.service cover every supported config source."""

import re
from fnmatch import fnmatchcase
from pathlib import Path

import pytest

from services.config.sources import PLATFORMS
from services.config.sources.locations import FW_CFG_PATHS, INSTALLER_PATHS

UNIT = Path("os/rootfs/overlay/usr/lib/systemd/system/strake-config.service").read_text()
FIELDS = re.findall(r'smbios-field\((\w+) \$?= "([^"]*)"\)', UNIT)
SIGNS = [(row.name, *sign) for row in PLATFORMS for sign in row.dmi_prefixes]


@pytest.mark.parametrize(("name", "field", "start"), SIGNS, ids=" ".join)
def test_unit_matches_platform_smbios_fields(name: str, field: str, start: str) -> None:
    patterns = [pattern.lower() for known, pattern in FIELDS if known == field]
    assert any(fnmatchcase(start, pattern) for pattern in patterns)


@pytest.mark.parametrize(
    "path", [path for path in (*FW_CFG_PATHS, *INSTALLER_PATHS) if "credentials" not in path]
)
def test_unit_matches_user_data_paths(path: str) -> None:
    paths = re.findall(r"^ConditionPathExists=\|(.*)$", UNIT, re.MULTILINE)
    assert any(path == known or path.startswith(f"{known}/") for known in paths)
