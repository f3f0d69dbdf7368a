import shutil
from pathlib import Path

import pytest

from services.lib.release import extension_names
from services.lib.release.version import Version
from tools.brand import BrandError, load_brand
from tools.brand.image_files import SLOT_SIZES, render_files


@pytest.fixture
def load(tmp_path):
    def run(top="", tables=""):
        directory = shutil.copytree(
            Path("os/brands/strake"),
            tmp_path / "brand",
            dirs_exist_ok=True,
            copy_function=shutil.copyfile,
        )
        path = directory / "brand.toml"
        path.write_text(f"{top}\n{path.read_text()}\n{tables}")
        return load_brand(directory)

    return run


def test_an_appliance(load):
    top = 'kernel_arguments = ["console=ttyS1,115200"]\n'
    top += "slot_size_mib = 2048\noldest_slot_size_mib = 1024"
    brand = load(top, '[remove]\nparts = ["docker", "gear"]\npackages = ["git"]')
    files = render_files(brand, Version(400, 0, 0))
    assert (brand.kernel_arguments, files[SLOT_SIZES]) == (
        ("console=ttyS1,115200",),
        b"2048 1024\n",
    )
    drop_in = files["usr/lib/systemd/system/update-engine.service.d/10-slot-size.conf"]
    assert drop_in == b"[Service]\nMemoryHigh=160M\nMemoryMax=192M\n"
    published = extension_names.published(files[extension_names.PUBLISHED[1:]].decode())
    assert published == ("cockpit", "kubernetes")


@pytest.mark.parametrize(
    ("top", "tables", "problem"),
    [
        ('kernel_arguments = ["init=/bin/sh"]', "", "init=/bin/sh cannot be set"),
        ('kernel_arguments = ["dm_mod.create=x"]', "", "cannot be set"),
        ('kernel_arguments = ["quiet root=/dev/sda"]', "", "item 1"),
        ('kernel_arguments = ["a=$b;c"]', "", "item 1"),
        ("slot_size_mib = 2", "", "must be from 256"),
        ('default_config = "config/none.bu"', "", "no such file"),
        ("", 'packages = ["../agent.deb"]', "item 1"),
        ("", '[remove]\npackages = ["python3"]', "python3 cannot be removed"),
        ("", '[remove]\nparts = ["update"]', "update cannot be removed"),
        ("", '[remove]\nparts = ["etcd"]', "fleet needs etcd"),
        ("", '[[first_boot]]\nname = "a"\nfiles = ["/a"]\nbefore = ["a.service"]', "no effect"),
        ("", '[[apt_archive]]\nname = "a"\nurl = "https://u:p@example.org"', "url = "),
    ],
)
def test_invalid_settings_are_named(load, top, tables, problem):
    with pytest.raises(BrandError, match=problem):
        load(top, tables)
