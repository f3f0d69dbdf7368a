from services.lib.release.debian_version import Version
from tests.release.hotfix import fix
from tools.debian import testkit
from tools.debian.deb import Deb


def test_the_fixed_package_has_the_same_files_and_a_higher_version(tmp_path):
    control = {"Package": fix.PACKAGE, "Version": "1-2+b1", "Source": "libyaml (1-2)"}
    (tmp_path / "old.deb").write_bytes(testkit.deb(control, [testkit.Member("./a", b"text")]))
    version = fix.fixed_version("1-2+b1")
    (tmp_path / "new.deb").write_bytes(fix.with_version(Deb(tmp_path / "old.deb"), version))
    new = Deb(tmp_path / "new.deb")
    assert new.control() == {"package": fix.PACKAGE, "version": version, "source": fix.SOURCE}
    assert Version(version) > Version("1-2+b1")
    with new.data() as data:
        assert [(each.name, data.extractfile(each).read()) for each in data] == [("./a", b"text")]
