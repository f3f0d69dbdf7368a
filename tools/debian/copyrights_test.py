import gzip

import pytest

from tools.debian import copyrights, sources, testkit
from tools.debian.deb822 import Deb822Error
from tools.debian.origins import Source
from tools.debian.sources import SourceFile

DIFF = b"--- a.orig/debian/copyright\n+++ a/debian/copyright\n@@ -0,0 +1 @@\n+Text\n--- a/b\n"


@pytest.mark.parametrize(
    ("name", "data"),
    [
        ("a_1-1.diff.gz", DIFF),
        ("a_1-1.debian.tar.gz", testkit.tar([testkit.Member("debian/copyright", b"Text\n")])),
        ("a_1.tar.gz", testkit.tar([testkit.Member("a-1/debian/copyright", b"Text\n")])),
    ],
)
def test_each_source_format(tmp_path, name, data):
    names = ("a_1.dsc", "a_1.orig.tar.gz", "a_1.orig-b.tar.gz", "a_1.orig.tar.gz.asc", name)
    assert copyrights.packaging(SourceFile(f"debian/{n}", "0" * 64, 1) for n in names).name == name
    (tmp_path / "file").write_bytes(gzip.compress(data))
    assert copyrights.from_source(tmp_path / "file", name) == "Text\n"


def test_an_index_cannot_name_a_file_outside_the_pool():
    index = f"Package: a\nVersion: 1\nDirectory: pool\nChecksums-Sha256:\n {'0' * 64} 1 ../../x\n"
    with pytest.raises(Deb822Error, match="entry of a 1 is invalid"):
        list(sources.listed(index, "debian", {Source("a", "1")}))
