import pytest

from services.config.ignition.testkit import desired, errors, read, warnings

SOURCE = {"contents": {"source": "data:,x"}}


def storage(**lists):
    return {"storage": {key: [value] for key, value in lists.items()}}


def partitions(*items):
    return {"storage": {"disks": [{"device": "/dev/vdb", "partitions": list(items)}]}}


def units(*items):
    return {"systemd": {"units": list(items)}}


def owner(**fields):
    return storage(files={"path": "/etc/a", "user": fields})


def resource(**fields):
    return storage(files={"path": "/etc/a", "contents": fields})


def filesystem(**fields):
    return storage(filesystems={"device": "/dev/vdb1", **fields})


def nodes(*paths, **others):
    return {"storage": {"files": [{"path": path} for path in paths], **others}}


@pytest.mark.parametrize(
    ("tree", "text"),
    [
        (nodes(""), "path not specified"),
        (storage(files={}), "path not specified"),
        (nodes("etc/a"), "path not absolute"),
        (nodes("/etc//a/"), "path is not fully simplified: /etc//a/ is /etc/a"),
        (nodes("/etc/a", "/etc/a"), "duplicate entry defined: /etc/a"),
        (nodes("/etc/a", directories=[{"path": "/etc/a"}]), "duplicate entry defined: /etc/a"),
        (
            nodes("/etc/l/a", links=[{"path": "/etc/l", "target": "/x"}]),
            "file path includes link in config: /etc/l",
        ),
        (
            {
                "storage": {
                    "links": [
                        {"path": "/etc/l/a", "target": "x"},
                        {"path": "/etc/l", "target": "y"},
                    ]
                }
            },
            "link path includes link in config: /etc/l",
        ),
        (
            {
                "storage": {
                    "directories": [{"path": "/etc/d"}],
                    "links": [{"path": "/etc/l", "target": "/etc/d", "hard": True}],
                }
            },
            "hard link target is a directory",
        ),
        (storage(links={"path": "/etc/l"}), "link target is required"),
        (storage(files={"path": "/etc/a", "mode": 8**4}), "illegal file mode"),
        (storage(directories={"path": "/etc/a", "mode": -1}), "illegal file mode"),
        (
            storage(files={"path": "/etc/a", "overwrite": True}),
            "overwrite must be false if source is unspecified",
        ),
        (owner(id=0, name="root"), "cannot set both id and name"),
        (resource(source="data:,x", compression="xz"), "invalid compression method: want gzip"),
        (resource(source="data:,a b"), "invalid data character ' ': escape it as %20"),
        (resource(source="s3://a/b"), "s3 sources are not supported: use http, https or data"),
        (
            resource(verification={"hash": "sha512-" + "0" * 128}),
            "source must be specified if verification is specified",
        ),
        (resource(source="data:,x", verification={"hash": "0"}), "value in hexadecimal digits"),
        (
            resource(source="data:,x", httpHeaders=[{"name": "a", "value": "b"}]),
            "cannot use HTTP headers with this source scheme",
        ),
        (resource(source="http://a/", httpHeaders=[{}]), "HTTP header name can't be empty"),
        ({"ignition": {"config": {"merge": [{}]}}}, "source is required"),
        (
            {"ignition": {"security": {"tls": {"certificateAuthorities": [{}]}}}},
            "source is required",
        ),
        ({"ignition": {"proxy": {"httpProxy": "socks5://a"}}}, "proxies must be http(s)"),
        (storage(disks={}), "disk device is required"),
        (storage(disks={"device": "vdb"}), "path not absolute"),
        (partitions({}), "a partition number >= 1 or a label must be specified"),
        (partitions({"number": 1}, {"number": 1}), "partition numbers collide"),
        (partitions({"label": "a"}, {"label": "a"}), "cannot use the same partition label twice"),
        (partitions({"label": "x" * 37}), "partition labels may not exceed 36 characters"),
        (
            partitions({"label": "a:b"}),
            "partition label will be truncated to text before the colon",
        ),
        (partitions({"number": 1, "guid": "x"}), '"01234567-89AB-CDEF-EDCB-A98765432101"'),
        (
            partitions({"number": 1, "shouldExist": False, "sizeMiB": 1}),
            "shouldExist specified false with other options also specified",
        ),
        (
            partitions(
                {"number": 1, "startMiB": 1, "sizeMiB": 10},
                {"number": 2, "startMiB": 10, "sizeMiB": 0},
            ),
            "partitions overlap",
        ),
        (filesystem(path="/var/a"), "format cannot be empty when path, label,"),
        (filesystem(format="ntfs"), 'invalid filesystem format: "ntfs"'),
        (
            filesystem(format="vfat", label="x" * 12),
            "filesystem labels cannot be longer than 11 characters when using vfat",
        ),
        (units({"name": "a"}), 'invalid systemd unit extension of "a"'),
        (units({"name": "a/b.service"}), "it is a file name, not a path"),
        (
            units({"name": "a.service", "dropins": [{"name": "b"}]}),
            'invalid systemd drop-in extension of "b": want .conf',
        ),
        (units({"name": "a.service"}, {"name": "a.service"}), "duplicate entry defined: a.service"),
        (
            units({"name": "a.service", "contents": "[Unit]\n\nAfter"}),
            "invalid unit content: line 3: want NAME=VALUE, found 'After'",
        ),
        (units({"name": "a.service", "contents": "[Unit"}), "line 1: found no end of section"),
        (units({"name": "a.service", "contents": "[Unit] x"}), "found garbage after section name"),
        (
            {
                **units({"name": "a.service", "contents": "[Unit]"}),
                **nodes("/etc/systemd/system/a.service"),
            },
            "path conflicts with systemd unit or dropin",
        ),
        ({"passwd": {"users": [{}]}}, "user name is required"),
        ({"passwd": {"groups": [{"name": ""}]}}, "group name is required"),
        (
            {"passwd": {"users": [{"name": "a", "groups": ["b", "b"]}]}},
            "duplicate entry defined: b",
        ),
    ],
)
def test_validation_errors(tree, text):
    found = errors(read(tree))
    assert len(found) == 1 and text in found[0]


@pytest.mark.parametrize(
    ("tree", "text"),
    [
        (
            storage(files={"path": "/etc/a", "mode": 644}),
            "unreasonable mode: 644 is 01204 in octal; write 0644 as 420",
        ),
        (storage(files={"path": "/etc/a", "mode": 0o4755}), "setuid/setgid/sticky bits"),
        (
            storage(links={"path": "/etc/a", "target": "b", "hard": True, "user": {"id": 1}}),
            "user/group ignored for hard link",
        ),
        (
            {"ignition": {"proxy": {"httpsProxy": "http://a"}}},
            "insecure plaintext HTTP proxy specified for HTTPS resources",
        ),
        (
            {
                "storage": {
                    "disks": [{"device": "/dev/vdb", "wipeTable": True}],
                    "filesystems": [{"device": "/dev/vdb", "format": "ext4"}],
                }
            },
            "device matches disk with wipeTable enabled; filesystem will be wiped",
        ),
        (
            {
                "storage": {
                    "disks": [{"device": "/dev/vdb", "partitions": [{"number": 1}]}],
                    "filesystems": [{"device": "/dev/vdb", "format": "ext4"}],
                }
            },
            "filesystem overwrites partitioned device",
        ),
        (
            units({"name": "a.service", "enabled": True, "contents": "[Service]\nExecStart=x"}),
            'unit "a.service" is enabled, but has no install section so enable does nothing',
        ),
        (
            units(
                {"name": "a@.service", "contents": "[Unit]"},
                {"name": "a@b.service", "enabled": True},
            ),
            'template unit "a@.service" for "a@b.service" doesn\'t have Install section',
        ),
    ],
)
def test_validation_warnings(tree, text):
    found = warnings(read(tree))
    assert len(found) == 1 and text in found[0]


@pytest.mark.parametrize(
    "tree",
    [
        storage(files={"path": "/etc/a", "mode": 0o700}),
        partitions({"label": "a"}, {"label": "b"}, {"number": 3}),
        partitions({"number": 1, "startMiB": 1, "sizeMiB": 9}, {"number": 2, "startMiB": 10}),
        units({"name": "a.service", "contents": "# x\n[Service]\nExecStart=a \\\n  b\n\n  c=d\n"}),
        units({"name": "a@b.service", "enabled": True}, {"name": "c.service", "enabled": True}),
        resource(source="http://a/", httpHeaders=[{"name": "a", "value": "b"}]),
    ],
)
def test_valid_configs_have_no_findings(tree):
    assert read(tree).findings == ()


def test_special_mode_bits_are_kept_since_3_6():
    tree = storage(files={"path": "/opt/a", "mode": 0o4755, **SOURCE})
    assert desired(tree, "3.5.0").files[0].mode == 0o755
    assert desired(tree, "3.6.0").files[0].mode == 0o4755


def test_features_of_later_spec_versions():
    digest = "sha256-2d711642b726b04401627ca9fbac32f5c8530fb1903cc4db02258717921a4881"
    checked = resource(source="data:,x", verification={"hash": digest})
    assert "unrecognized hash function: want sha512" in errors(read(checked, "3.0.0"))[0]
    assert read(checked, "3.1.0").findings == ()
    assert errors(read(filesystem(format="none"), "3.2.0"))
    assert desired(filesystem(format="none"), "3.3.0").filesystems[0].kind == "none"
