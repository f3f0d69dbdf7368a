from pathlib import Path

import pytest

from tools import module_settings
from tools.brand import BrandError, load_brand
from tools.modules.testkit import brand_with

TABLES = """
[[kernel_module]]
name = "own"
load = ["acme-fan", "acme_fan"]
build_packages = ["flex"]
[[kernel_module]]
name = "zfs"
package = "zfs-dkms"
extension = "storage"
[[kernel_module]]
name = "bought"
package = "modules/Card-dkms_1.0~rc1_all.deb"
"""


def test_the_three_kinds_of_sources(tmp_path):
    brand = brand_with(tmp_path / "brand", TABLES)
    drivers = brand.kernel_modules
    paths = [Path("modules/own"), None, Path("modules/Card-dkms_1.0~rc1_all.deb")]
    assert [each.path for each in drivers] == paths
    assert drivers[0].load == ("acme_fan",)
    assert module_settings.debian_packages(drivers) == ("zfs-dkms",)
    assert module_settings.packages_to_lock(drivers) == ("flex", "zfs-dkms")
    assert brand.extensions == ("storage",)


@pytest.mark.parametrize(
    ("row", "words"),
    [
        ('name = "own"', "same name or package"),
        ('name = "x"\npackage = "zfs-dkms"', "same name or package"),
        ('name = "../x"', "name = '../x'"),
        ('name = "x"\npackage = "x.deb"', "package = 'x.deb'"),
        ('name = "x"\npackage = "modules/../../x.deb"', "package = "),
        ('name = "x"\nload = ["x.ko"]', "load"),
        ('name = "x"\nextension = "docker"', "extension = 'docker'"),
        ('name = "x"\nsource = "x"', "unknown key source"),
    ],
)
def test_a_bad_table_is_refused(tmp_path, row, words):
    with pytest.raises(BrandError, match=words):
        brand_with(tmp_path / "brand", f"{TABLES}[[kernel_module]]\n{row}\n")


def test_modules_need_the_metal_flavor(tmp_path):
    path = brand_with(tmp_path / "brand", TABLES).directory / "brand.toml"
    path.write_text(path.read_text().replace('"metal", ', ""))
    with pytest.raises(BrandError, match="only the metal flavor"):
        load_brand(path.parent)
