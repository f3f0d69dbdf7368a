"""The manual as an artifact of a release."""

import shutil
import tarfile
from pathlib import Path

import pytest

from release.branding.brand.traces import find_traces
from release.contents.artifacts import artifact_set
from release.manual import step
from services.lib.release.version import Version
from tools.brand import BrandError, ScanRules, load_brand

ROOT = Path(__file__).resolve().parents[2]


def brand_with(tmp_path, line):
    directory = shutil.copytree(ROOT / "os/brands/strake", tmp_path / "acme")
    file = directory / "brand.toml"
    kept = (each for each in file.read_text().splitlines() if not each.startswith("manual ="))
    file.write_text("\n".join([line, *kept]))
    return load_brand(directory)


@pytest.mark.parametrize(
    ("line", "targets"),
    [
        ("", []),
        ('update = "https://update.example.org"', []),
        ("manual = false", []),
        ("manual = true", ["os/brands/acme:manual"]),
    ],
)
def test_only_a_brand_that_asks_for_it_carries_the_manual(tmp_path, line, targets):
    specs = artifact_set(ROOT, brand_with(tmp_path, line), Version(400, 0, 0)).specs
    assert [each.address for each in specs if each.kind == "manual"] == targets


def test_the_setting_is_a_boolean(tmp_path):
    with pytest.raises(BrandError, match="manual must be true or false"):
        brand_with(tmp_path, 'manual = "yes"')


@pytest.mark.parametrize(
    ("name", "text", "count"),
    [
        ("acme_1-manual.tar.gz", "Run strake cut with STRAKE_BRAND set.", 0),
        ("acme_1-manual.tar.gz", "Strake is minimal.", 1),
        ("acme_1-other.tar.gz", "Run strake cut.", 1),
    ],
)
def test_the_manual_may_name_commands_but_not_the_base_brand(tmp_path, name, text, count):
    (tmp_path / "site").mkdir()
    (tmp_path / "site/index.html").write_text(text * 50)
    step.archive(tmp_path / "site", tmp_path / name, 1)
    tarfile.open(tmp_path / "root.tar", "w").close()
    found = find_traces(ScanRules(("strake",)), tmp_path / "root.tar", [tmp_path / name])
    assert len(found.traces) == count
