"""A real cut of a new brand, with the disks for all clouds and hypervisors."""

import pytest

from tests.release.new_brand import assert_published_as_acme, first_release

ENDINGS = (".vmdk", ".ova", "-azure.vhd.zst", "-gce.tar.gz", ".raw.gz", "-vagrant.box")


@pytest.mark.time_limit(3000)
def test_every_format_is_published_under_the_name_of_the_brand(tmp_path):
    with first_release(tmp_path / "tree") as tree:
        assert_published_as_acme(tree, *ENDINGS)
