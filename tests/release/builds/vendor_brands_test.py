from tests.release.builds.vendor_brands import remove_vendor_brands


def test_only_the_default_brand_stays_and_a_linked_one_is_not_harmed(tmp_path):
    brands, outside = tmp_path / "copy/os/brands", tmp_path / "outside"
    for directory in (brands / "strake", brands / "acme", outside):
        directory.mkdir(parents=True)
        (directory / "brand.toml").touch()
    (brands / "linked").symlink_to(outside)

    remove_vendor_brands(tmp_path / "copy")

    assert sorted(brands.rglob("*")) == [brands / "strake", brands / "strake/brand.toml"]
    assert (outside / "brand.toml").exists()
