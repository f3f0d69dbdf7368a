import pytest

from services.config.ignition.testkit import errors, read, warnings

DATA = {"source": "data:,a"}
OLD = {"filesystem": "root", "mode": 420}


def file(**keys):
    return {"storage": {"files": [{"path": "/etc/a", **keys}]}}


def disk(**keys):
    return {"storage": {"disks": [{"device": "/dev/vdb", **keys}]}}


@pytest.mark.parametrize(
    ("tree", "version", "cause"),
    [
        (file(content=DATA), "3.4.0", "would be empty"),
        (file(source="data:,a"), "3.4.0", "would be empty"),
        (file(**OLD, contnets=DATA), "2.2.0", "would be empty"),
        (file(**OLD, contents=DATA, apend=True), "2.2.0", "would be replaced"),
        (file(**OLD, contents=DATA, append=True), "2.1.0", "would be replaced"),
        (file(contents={**DATA, "compresion": "gzip"}), "3.4.0", "decompressed"),
        (file(contents={**DATA, "verification": {"sha512": "a"}}), "3.4.0", "verified"),
        (disk(wipeTable=True, partitons=[]), "3.4.0", "a disk"),
        (disk(partitions=[{"number": 1, "sizeMB": 5}]), "3.4.0", "a disk"),
        ({"passwd": {"users": [{"name": "a", "shouldExist": False}]}}, "3.0.0", "to be deleted"),
    ],
)
def test_a_key_that_cannot_be_ignored_rejects_the_config(tree, version, cause):
    (error,) = errors(read(tree, version))
    assert "cannot be ignored" in error and cause in error


@pytest.mark.parametrize("tree", [file(contents=DATA, comment="a"), disk(wipeTabel=True)])
def test_a_harmless_key_is_a_warning(tree):
    result = read(tree)
    assert result.desired and "unused key" in warnings(result)[0]


@pytest.mark.parametrize(
    ("mode", "advice"),
    [("420", ": remove the quotes"), ("644", "644 is 420 in decimal"), ("0644", "420 in decimal")],
)
def test_a_quoted_mode(mode, advice):
    assert errors(read(file(mode=mode)))[0].endswith(advice)


def test_a_long_hostname_is_cut_at_its_first_dot():
    contents = {"source": f"data:,web.{'a' * 75}"}
    result = read(file(path="/etc/hostname", contents=contents))
    assert (result.desired.hostname, result.desired.files[0].content) == ("web", b"web\n")
    assert "too long" in warnings(result)[0]
