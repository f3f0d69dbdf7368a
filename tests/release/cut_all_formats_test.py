"""A real cut of a new brand, with the disks for all clouds and hypervisors."""

import pytest

from tests.release.new_brand import BRAND, assert_published_as_acme, first_release, releases, run

ENDINGS = (".vmdk", ".ova", "-azure.vhd.zst", "-gce.tar.gz", ".raw.gz", "-vagrant.box")


@pytest.mark.time_limit(3000)
def test_every_format_is_published_as_the_brand_and_qualified_for_beta(tmp_path):
    with first_release(tmp_path / "tree") as tree:
        assert_published_as_acme(tree, *ENDINGS, flavor="-metal")
        (version,) = releases(tree, "alpha")
        promotion = run(tree, "./strake", "promote", version, "beta", *BRAND)
        assert "qualification: passed: keys, boot, update" in promotion.stderr
        assert releases(tree, "beta") == [version]
