import re

import pytest

from release.branding.brand import create
from release.branding.brand.migration import migrate, require_complete_settings
from tools.brand import BrandError, load_brand

GENERATED = """\
# Defines all targets of this brand; see build-support/macros.py.
# To build the image, run ./strake build os/brands/acme:image.
"""


@pytest.fixture
def former(tmp_path):
    def make(build, top="", add="", tables=""):
        path = create(tmp_path, "acme").directory / "brand.toml"
        text = re.sub(r"(?m)^flavors = .*\n", top, path.read_text())
        path.write_text(text.replace("[add]\n", f"[add]\n{add}") + tables)
        path.with_name("BUILD").write_text(build)
        return load_brand(path.parent)

    return make


def files_of(brand):
    return {path.name: path.read_bytes() for path in brand.directory.iterdir() if path.is_file()}


@pytest.mark.parametrize(
    ("top", "add", "listed"),
    [
        ("", "", '["lean"]'),
        ("metal_only = false\n", "flavors = []\n", '["lean"]'),
        ("metal_only = false\n", 'flavors = [\n  "metal",\n]  # servers\n', '["lean", "metal"]'),
        ("metal_only = true\n", 'flavors = ["metal"]\n', '["metal"]'),
        ('flavors = ["lean"]\n', 'flavors = ["metal"]\n', '["lean", "metal"]'),
    ],
)
def test_a_brand_keeps_its_flavors_in_one_key(former, top, add, listed):
    brand = former(f"{GENERATED}brand_image(packages=True, dpkg=True)\n", top, add)
    require_complete_settings(brand)
    assert migrate(brand)
    assert load_brand(brand.directory) == brand
    text = (brand.directory / "brand.toml").read_text()
    assert re.findall(r"(?m)^(?:flavors|metal_only).*", text) == [f"flavors = {listed}"]
    assert not (brand.directory / "BUILD").exists()
    assert migrate(load_brand(brand.directory)) == []


def test_what_the_owner_added_is_moved_or_stays(former):
    own = '# Not brand_image(), but ours: é\ncontainer_image(name="web", build_args={"A": "b"})\n'
    call = """brand_image(
    images=["plain", "./app:agent", ":web"],  # both are ours
    debs=("os/packages:image", ":more"),
)
"""
    tables = '[[container_image]]\nname = "plain"\n[[container_image]]\nname = "agent"\n'
    brand = former(GENERATED + own + call + "files(name='x')\n", tables=tables)
    with pytest.raises(BrandError, match=r"belong in brand\.toml"):
        require_complete_settings(brand)
    migrate(brand)
    moved = load_brand(brand.directory)
    targets = {image.name: image.target for image in moved.images}
    assert targets == {"plain": "", "agent": "./app:agent", "web": ":web"}
    assert moved.package_sets == (":more",)
    assert (brand.directory / "BUILD").read_text() == own + "files(name='x')\n"
    require_complete_settings(moved)


@pytest.mark.parametrize(
    ("build", "top", "message"),
    [
        ("brand_image(images=IMAGES)\n", "", "are computed"),
        ("brand_image(**OPTIONS)\n", "", "are computed"),
        ("\nbrand_image(kernel=True\n", "", "BUILD, line 2"),
        ('brand_image(images=[":a"])', 'container_image = [{name = "a"}]\n', "cannot be moved"),
    ],
)
def test_what_cannot_be_moved_changes_no_file(former, build, top, message):
    brand = former(build, top)
    before = files_of(brand)
    with pytest.raises(BrandError, match=message):
        migrate(brand)
    assert files_of(brand) == before


@pytest.mark.parametrize(
    ("top", "message"),
    [
        ("flavors = []\n", "flavors is empty"),
        ('flavors = ["default"]\n', "item 1"),
        ('flavors = ["lean"]\nmetal_only = true\n', "contradicts"),
        ('flavors = ["metal"]\nmetal_only = false\n', "contradicts"),
    ],
)
def test_unclear_flavors_are_refused(former, top, message):
    with pytest.raises(BrandError, match=message):
        former("", top)
