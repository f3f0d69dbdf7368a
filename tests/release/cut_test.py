"""A real cut of a new lean brand. `cut_all_formats_test` has the metal flavor and all formats."""

import pytest

from tests.release.new_brand import assert_published_as_acme, first_release

pytestmark = pytest.mark.time_limit(3000)

FURTHER_DISKS = ("azure", "gce", "gz", "ova", "vagrant", "vmdk")
"""Each compresses the same disk again."""


@pytest.fixture(scope="module")
def tree(tmp_path_factory):
    directory = tmp_path_factory.mktemp("cut") / "tree"
    with first_release(directory, "--flavor", "lean", without_formats=FURTHER_DISKS) as root:
        yield root


def test_the_release_is_published_whole_under_the_name_of_the_brand(tree):
    assert_published_as_acme(tree)
