import pytest

from services.lib.disk import addon


@pytest.mark.parametrize("line", ["nosmt", "a" * 512, "tsx=auto " * 110 + "b"])
def test_the_arguments_are_read_back(line):
    assert addon.arguments_of(addon.build(line)) == line


@pytest.mark.parametrize(
    "data", [b"", b"nosmt" * 100, addon.build("a").replace(b".sbat\0", b".linux")]
)
def test_other_files_are_refused(data):
    with pytest.raises(ValueError, match=r"truncated|not a"):
        addon.arguments_of(data)
