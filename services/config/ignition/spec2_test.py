import pytest

from services.config.desired import Disk, File, Filesystem, Link, Partition, User
from services.config.ignition.testkit import KEY, desired, errors, read, warnings, with_version

ROOT = {"filesystem": "root"}
FULL = {**ROOT, "mode": 420}


def files(*files):
    return {"storage": {"files": list(files)}}


def named(name, **fields):
    return {"storage": {"filesystems": [{"name": name, **fields}]}}


def partitions(*items):
    return {"storage": {"disks": [{"device": "/dev/vdb", "partitions": list(items)}]}}


def test_files_overwrite_by_default():
    state = desired(
        files(
            {**FULL, "path": "/etc//a/", "contents": {"source": "data:,a"}},
            {**FULL, "path": "/etc/b", "overwrite": False},
            {**FULL, "path": "/etc/c", "append": True, "contents": {"source": "data:,c"}},
        ),
        "2.4.0",
    )
    assert state.files == (
        File("/etc/a", b"a", 0o644, overwrite=True),
        File("/etc/b", b"", 0o644, overwrite=False),
        File("/etc/c", b"", 0o644, overwrite=False, append=(b"c",), keep_existing=True),
    )


def test_later_duplicate_file_wins():
    one = {**FULL, "path": "/etc/a", "contents": {"source": "data:,1"}}
    more = {**ROOT, "path": "/etc/a", "append": True, "contents": {"source": "data:,2"}}
    last = {**FULL, "path": "/etc/a", "contents": {"source": "data:,3"}}
    assert desired(files(one, more), "2.2.0").files == (
        File("/etc/a", b"1", 0o644, append=(b"2",)),
    )
    assert desired(files(one, more, last), "2.2.0").files == (File("/etc/a", b"3", 0o644),)


def test_without_a_mode_only_root_can_use_a_file():
    result = read(files({**ROOT, "path": "/etc/a"}), "2.2.0")
    assert result.desired.files[0].mode == 0
    assert "permissions unset, defaulting to 0000" in warnings(result)[0]


def test_networkd_units_become_files():
    units = [
        {
            "name": "10-a.network",
            "contents": "[Match]\nName=é\n",
            "dropins": [{"name": "x.conf", "contents": "[Network]\n"}],
        },
        {"name": "empty.link"},
    ]
    assert desired({"networkd": {"units": units}}, "2.3.0").files == (
        File("/etc/systemd/network/10-a.network", "[Match]\nName=é\n".encode(), 0o644),
        File("/etc/systemd/network/10-a.network.d/x.conf", b"[Network]\n", 0o644),
    )


def test_networkd_errors_have_line_numbers():
    units = [{"name": "a.network"}, {"name": "b.conf", "contents": "[Match]\nx"}]
    assert [
        error.split(", found")[0] for error in errors(read({"networkd": {"units": units}}, "2.3.0"))
    ] == [
        'line 8: error: invalid networkd unit extension of "b.conf": want .link, .netdev, .network',
        "line 9: error: invalid unit content: line 2: want NAME=VALUE",
    ]


@pytest.mark.parametrize(
    ("unit", "enabled"),
    [
        ({"enable": True}, True),
        ({"enable": False}, None),
        ({"enabled": False}, False),
        ({"enable": True, "enabled": False}, True),
        ({}, None),
    ],
)
def test_enable_and_enabled(unit, enabled):
    state = desired({"systemd": {"units": [{"name": "a.service", **unit}]}}, "2.1.0")
    assert state.units[0].enabled is enabled


def test_duplicate_units_are_merged():
    units = [
        {"name": "a.service", "contents": "[Unit]", "enable": True},
        {"name": "a.service", "dropins": [{"name": "b.conf", "contents": "[Service]"}]},
    ]
    (unit,) = desired({"systemd": {"units": units}}, "2.0.0").units
    assert unit.content == "[Unit]" and unit.enabled and unit.drop_ins[0].name == "b.conf"


def test_user_fields_with_and_without_create():
    old = {"name": "a", "create": {"uid": 5, "homeDir": "/home/a", "groups": ["b"], "system": True}}
    new = {"name": "a", "uid": 5, "homeDir": "/home/a", "groups": ["b"], "system": True}
    expected = (User("a", uid=5, home="/home/a", groups=("b",), system=True),)
    assert desired({"passwd": {"users": [old]}}, "2.0.0").users == expected
    assert desired({"passwd": {"users": [new]}}, "2.1.0").users == expected
    both = {**new, "create": {"uid": 6}}
    assert len(errors(read({"passwd": {"users": [both]}}, "2.1.0"))) == 4


def test_additional_filesystem_uses_a_temporary_mount_point():
    mount = {"device": "/dev/vdb1", "format": "ext4", "wipeFilesystem": True, "label": "a"}
    tree = named("data", mount=mount)
    tree["storage"]["links"] = [{"filesystem": "data", "path": "/a", "target": "b"}]
    state = desired(tree, "2.1.0")
    place = state.filesystems[0].path
    assert state.filesystems == (Filesystem("/dev/vdb1", "ext4", path=place, label="a", wipe=True),)
    assert state.links == (Link(f"{place}/a", "b"),)


def test_unused_filesystem_is_not_mounted():
    create = {"force": True, "options": ["-q"]}
    mount = {"device": "/dev/vdb1", "format": "ext4", "create": create}
    result = read(named("data", mount=mount), "2.0.0")
    assert result.desired.filesystems == (
        Filesystem("/dev/vdb1", "ext4", wipe=True, options=("-q",)),
    )
    assert "deprecated in favor of mount-level options" in warnings(result)[0]


def test_filesystem_path_is_relative_to_sysroot():
    tree = named("mine", path="/sysroot/etc")
    tree["storage"]["files"] = [{"filesystem": "mine", "path": "/a", "mode": 420}]
    assert desired(tree, "2.4.0").files[0].path == "/etc/a"


def test_sizes_in_sectors():
    sized = partitions({"number": 1, "start": 2048, "size": 4096, "label": "a"}, {"number": 2})
    assert desired(sized, "2.1.0").disks == (
        Disk("/dev/vdb", partitions=(Partition(1, "a", start=1, size=2), Partition(2))),
    )


@pytest.mark.parametrize(
    ("tree", "text"),
    [
        (files({"path": "/etc/a", "mode": 420}), 'no filesystem specified: want "root"'),
        (
            files({"filesystem": "x", "path": "/etc/a", "mode": 420}),
            '/etc/a references nonexistent filesystem "x"',
        ),
        (
            files({**FULL, "path": "/etc/a", "append": True, "overwrite": True}),
            "cannot set both append and overwrite to true",
        ),
        (files({**FULL, "path": "/usr/a"}), "/usr/a cannot be written"),
        (named("a"), "filesystem is missing mount or path"),
        (
            named("a", path="/sysroot", mount={"device": "/dev/vdb", "format": "ext4"}),
            "filesystem has both mount and path defined",
        ),
        (named("a", path="/boot"), "which Ignition mounts at /sysroot"),
        (
            named("root", mount={"device": "/dev/vda9", "format": "ext4"}),
            "the root filesystem is part of the image",
        ),
        (
            named("oem", mount={"device": "/dev/disk/by-label/OEM", "format": "ext4"}),
            "partitions of the system disk are fixed",
        ),
        (named("a", mount={"device": "/dev/vdb", "format": "xfs"}), "no mkfs.xfs in this"),
        (named("a", mount={"device": "/dev/vdb"}), "invalid filesystem format"),
        (partitions({"number": 1, "start": 2047}), "partitions misaligned"),
        (
            partitions({"number": 1, "start": 2048}, {"number": 2, "sizeMiB": 1}),
            "cannot mix MBs and sectors within a disk",
        ),
        (partitions({"number": 1}, {"number": 1}), "partition numbers collide"),
        (partitions({"number": 1, "shouldExist": False}, {}), "shouldExist is false for"),
    ],
)
def test_spec_2_errors(tree, text):
    found = errors(read(tree, "2.4.0"))
    assert len(found) == 1 and text in found[0]


@pytest.mark.parametrize(
    ("tree", "text"),
    [
        (partitions({"label": "a:b"}), "will be truncated to text before the colon"),
        (partitions({"size": 2049}), "rounded to 1 MiB"),
        (
            {
                "storage": {
                    "filesystems": [
                        {"name": "a", "mount": {"device": "/dev/vdb1", "format": "ext4"}},
                        {"name": "a", "mount": {"device": "/dev/vdb2", "format": "ext4"}},
                    ]
                }
            },
            'filesystem "a" shadows existing filesystem definition',
        ),
    ],
)
def test_spec_2_warnings(tree, text):
    found = warnings(read(tree, "2.4.0"))
    assert len(found) == 1 and text in found[0]


def test_unit_may_also_be_listed_as_a_file():
    tree = files({**FULL, "path": "/etc/systemd/system/a.service"})
    tree["systemd"] = {"units": [{"name": "a.service", "contents": "[Unit]"}]}
    assert read(tree, "2.3.0").findings == ()


def test_files_behind_links():
    tree = files({**FULL, "path": "/etc/l/a"})
    tree["storage"]["links"] = [{**ROOT, "path": "/etc/l", "target": "/etc/m"}]
    assert read(tree, "2.1.0").findings == ()


def test_configurations_are_appended():
    other = {
        "passwd": {"users": [{"name": "core", "sshAuthorizedKeys": [KEY + "2"]}]},
        "storage": {
            "files": [
                {"filesystem": "data", "path": "/x", "mode": 420},
                {**ROOT, "path": "/etc/a", "append": True, "contents": {"source": "data:,2"}},
            ]
        },
    }
    tree = {
        "ignition": {"config": {"append": [{"source": "http://a/x"}]}},
        "passwd": {"users": [{"name": "core", "sshAuthorizedKeys": [KEY]}]},
        "storage": {
            "filesystems": [{"name": "data", "path": "/sysroot/opt"}],
            "files": [{**FULL, "path": "/etc/a", "contents": {"source": "data:,1"}}],
        },
    }
    result = read(tree, "2.4.0", web={"http://a/x": with_version(other, "2.2.0")})
    assert result.desired.users == (User("core", keys=(KEY, KEY + "2")),)
    assert result.desired.files == (
        File("/etc/a", b"1", 0o644, append=(b"2",)),
        File("/opt/x", b"", 0o644),
    )
    (warning,) = warnings(result)
    assert "(This is ok if it is defined in a referenced config)" in warning


def test_filesystem_that_no_config_defines():
    web = {"http://a/x": with_version(files({"filesystem": "b", "path": "/a", "mode": 0}), "2.4.0")}
    tree = {"ignition": {"config": {"append": [{"source": "http://a/x"}]}}}
    (error,) = errors(read(tree, "2.4.0", web=web))
    assert 'references nonexistent filesystem "b"' in error
