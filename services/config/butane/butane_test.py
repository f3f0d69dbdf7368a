import base64
import gzip
import json

import pytest

from services.config import butane
from services.config.desired import Context, Directory, File, Link, Remote, Transport, Unit
from services.config.ignition.testkit import KEY, errors, warnings

HEADER = "variant: strake\nversion: 1.0.0\n"


def read(text, header=HEADER, **options):
    return butane.read(header + text, Context(), **options)


def desired(text, header=HEADER, **options):
    result = read(text, header, **options)
    assert result.desired, result.findings
    return result.desired


def converted(text, header=HEADER, files=None):
    return json.loads(butane.translate(header + text, files)[0])


def variant(name, version):
    return f"variant: {name}\nversion: {version}\n"


@pytest.fixture
def files(tmp_path):
    contents = {
        "a.txt": "hello\n",
        "a.service": "[Unit]\n",
        "keys": f"{KEY}\r\n\n{KEY}2\n",
        "tree/bin/tool": "#!/bin/sh\n",
        "tree/etc/motd": "hi\n",
    }
    for name, text in contents.items():
        path = tmp_path / "files" / name
        path.parent.mkdir(parents=True, exist_ok=True)
        path.write_bytes(text.encode())
    (tmp_path / "files/tree/bin/tool").chmod(0o700)
    (tmp_path / "files/tree/etc/link").symlink_to("../bin/tool")
    (tmp_path / "secret").write_text("no")
    return tmp_path / "files"


def test_complete_config():
    state = desired(
        f"""
passwd:
  users:
    - name: core
      ssh_authorized_keys: [{KEY}]
      password_hash: $6$x$y
      no_create_home: yes
storage:
  files:
    - path: /etc/hostname
      mode: 0600
      overwrite: true
      contents:
        inline: node-1
    - path: /opt/tool
      contents: {{source: "https://example.org/tool"}}
  directories:
    - {{path: /opt/a, mode: 0750, user: {{name: core}}}}
  links:
    - {{path: /etc/localtime, target: ../usr/share/zoneinfo/UTC}}
systemd:
  units:
    - name: a.service
      enabled: false
      mask: true
"""
    )
    assert state.first_boot_only and state.hostname == "node-1"
    assert state.users[0].keys == (KEY,) and not state.users[0].create_home
    assert state.files[:2] == (
        File("/etc/hostname", b"node-1", 0o600),
        File(
            "/opt/tool",
            Remote("https://example.org/tool", transport=Transport(retry_s=None)),
            overwrite=False,
        ),
    )
    assert state.directories == (Directory("/opt/a", 0o750, "core"),)
    assert state.links == (Link("/etc/localtime", "../usr/share/zoneinfo/UTC"),)
    assert state.units == (Unit("a.service", enabled=False, masked=True),)


@pytest.mark.parametrize(
    ("name", "version", "ignition"),
    [
        ("strake", "1.0.0", "3.4.0"),
        ("flatcar", "1.0.0", "3.3.0"),
        ("flatcar", "1.1.0", "3.4.0"),
        ("fcos", "1.0.0", "3.0.0"),
        ("fcos", "1.2.0", "3.2.0"),
        ("fcos", "1.3.0", "3.2.0"),
        ("fcos", "1.7.0", "3.6.0"),
    ],
)
def test_versions_map_to_ignition_spec_versions(name, version, ignition):
    assert converted("", variant(name, version)) == {"ignition": {"version": ignition}}


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("storage: {}", "line 1: error: error parsing variant; must be specified: want variant"),
        (
            "\n\netcd:\n  name: a",
            "line 3: error: error parsing variant; must be specified: this is a Container Linux",
        ),
        (
            "systemd:\n  units:\n  - {name: a.service, enable: true}",
            "line 1: error: error parsing variant; must be specified: this is a Container Linux",
        ),
        ("- a", "line 1: error: error parsing variant"),
        ("", "line 1: error: error parsing variant"),
        (
            variant("openshift", "4.14.0"),
            "line 1: error: No translator exists for variant openshift with version 4.14.0: want",
        ),
        (
            variant("fcos", "1.5.0-experimental"),
            "line 2: error: No translator exists for variant fcos with version 1.5.0-experimental",
        ),
        (variant("fcos", "1.5"), "line 2: error: error parsing version; must be a valid semver"),
        ("variant: fcos", "line 1: error: error parsing version; must be a valid semver"),
        (
            HEADER + "a:\n\t- b",
            "line 4: error: found character that cannot start any token: found a tab",
        ),
        (
            HEADER + "a: %%KEY%%",
            "line 3: error: found character that cannot start any token: %%KEY%%",
        ),
        (
            HEADER + "storage: {}\nstorage: {}",
            'line 4: error: mapping key "storage" already defined',
        ),
    ],
)
def test_unparsable_config(text, found):
    (error,) = errors(read(text, header=""))
    assert error.startswith(found)


def test_ssh_keys_are_extracted_from_an_unknown_version():
    text = f"passwd:\n  users:\n  - name: core\n    ssh_authorized_keys: [{KEY}]"
    assert read(text, variant("fcos", "9.0.0")).keys == (KEY,)


def test_warns_about_keys_unknown_to_the_version():
    text = """
kernel_arguments: {}
passwd:
  users:
    - name: core
      ssh_authorised_keys: []
      ssh_authorized_keys_local: []
systemd:
  units:
    - name: a.service
      enable: true
"""
    assert warnings(read(text, variant("fcos", "1.3.0"))) == [
        "line 4: warning: unused key kernel_arguments: supported since 1.4.0",
        "line 8: warning: unused key ssh_authorised_keys, did you mean ssh_authorized_keys?",
        "line 9: warning: unused key ssh_authorized_keys_local: supported since 1.5.0",
        "line 13: warning: unused key enable: renamed to enabled in spec 3.0",
    ]


@pytest.mark.parametrize(
    ("text", "found"),
    [
        (
            "storage:\n  files:\n  - path: /etc/a\n    contents:\n      remote: {url: http://a}",
            "line 6: error: source is required: without it, there is no content",
        ),
        (
            "storage:\n  files:\n  - path: /etc/a\n    mode: rw",
            'line 6: error: incorrect type for "mode" (want number)',
        ),
        (
            "systemd:\n  units:\n  - name: a.service\n    enabled: 'maybe'",
            'line 6: error: incorrect type for "enabled" (want true or false)',
        ),
        (
            "storage:\n  files:\n  - path: /etc/a\n    contents:\n      local: a.txt",
            "line 7: error: local file paths are relative to a files directory that must be",
        ),
        (
            "storage:\n  files:\n  - path: /etc/a\n    contents:\n      inline: a\n      source: b",
            "line 7: error: only one of the following can be set: inline, local, source",
        ),
        (
            "storage:\n  filesystems:\n  - device: /dev/vdb\n    with_mount_unit: true",
            "line 5: error: format is required if with_mount_unit is true",
        ),
        (
            "storage:\n  filesystems:\n  - {device: /dev/vdb, with_mount_unit: true, format: ext4}",
            "line 5: error: path is required if with_mount_unit is true and format is not swap",
        ),
        ("storage:\n  trees:\n  - path: /etc", "line 5: error: local is required"),
        (
            "storage:\n  files:\n  - path: /usr/bin/a",
            "line 5: error: /usr/bin/a cannot be written: it is verified and read-only",
        ),
        (
            "storage:\n  luks:\n  - name: a/b\n    device: /dev/vdb",
            "line 5: error: device names cannot contain slashes",
        ),
        (
            "kernel_arguments:\n  should_exist:\n    - init=/bin/sh",
            "line 5: error: init=/bin/sh cannot be added to the kernel command line",
        ),
        (
            "systemd:\n  units:\n  - name: a.service\n    contents: |\n      [Unit\n",
            "line 6: error: invalid unit content: line 1",
        ),
    ],
)
def test_errors_have_the_line_of_the_yaml(text, found):
    (error,) = errors(read(text))
    assert error.startswith(found)


@pytest.mark.parametrize(
    ("text", "found"),
    [
        ("boot_device: {mirror: {devices: [/dev/sda, /dev/sdb]}}", "Debian's kernel"),
        ("grub:\n  users: [{name: root, password_hash: x}]", "remove grub"),
    ],
)
def test_rejects_mirrors_and_grub(text, found):
    (error,) = errors(read(text, variant("fcos", "1.5.0")))
    assert error.startswith("line 3:") and found in error


def test_only_fcos_has_grub():
    assert "unused key" in warnings(read("grub:\n  users: [{name: root}]"))[0]


def test_warns_about_a_mode_without_leading_zero():
    text = "storage:\n  files:\n  - path: /etc/a\n    mode: 755"
    (warning,) = warnings(read(text))
    assert warning.startswith("line 6:") and warning.endswith("add a leading zero: 0755")


def test_warnings_can_be_errors():
    assert read("colour: red").desired
    assert errors(read("colour: red", strict=True)) == [
        "line 1: error: config produced warnings, which are errors in strict mode"
    ]
    assert read("", strict=True).desired


def test_only_the_first_document_is_used():
    (warning,) = warnings(read("---\na: b\n", header=HEADER))
    assert warning == "line 3: warning: only the first document of the file is used"


def test_local_files(files):
    text = """
passwd:
  users:
    - name: core
      ssh_authorized_keys: [ssh-ed25519 AAAA]
      ssh_authorized_keys_local: [keys]
storage:
  files:
    - path: /etc/a
      contents: {local: a.txt}
      append: [{inline: more}]
systemd:
  units:
    - name: a.service
      contents_local: a.service
      dropins: [{name: b.conf, contents_local: a.service}]
"""
    state = desired(text, files=files)
    assert state.users[0].keys == ("ssh-ed25519 AAAA", KEY, KEY + "2")
    assert state.files[0] == File("/etc/a", b"hello\n", overwrite=False, append=(b"more",))
    assert state.units[0].content == state.units[0].drop_ins[0].content == "[Unit]\n"


@pytest.mark.parametrize(
    ("name", "problem"),
    [
        ("../secret", "local file path traverses outside the files directory"),
        ("a/../../secret", "local file path traverses outside the files directory"),
        ("none", "none: no such file or directory"),
        ("tree", "tree: is a directory"),
    ],
)
def test_unreadable_local_file(files, name, problem):
    text = f"storage:\n  files:\n  - path: /etc/a\n    contents: {{local: {name}}}"
    (error,) = errors(read(text, files=files))
    assert problem in error


def test_a_tree_of_files(files):
    text = """
storage:
  files:
    - {path: /opt/x/etc/motd, mode: 0600}
  trees:
    - {local: tree, path: /opt/x}
"""
    state = desired(text, files=files)
    assert state.files == (
        File("/opt/x/etc/motd", b"hi\n", 0o600, overwrite=False),
        File("/opt/x/bin/tool", b"#!/bin/sh\n", 0o755, overwrite=False),
    )
    assert state.links == (Link("/opt/x/etc/link", "../bin/tool"),)
    assert state.directories == ()


def test_a_tree_with_owner_and_modes(files):
    text = """
storage:
  trees:
    - {local: tree/bin, path: /opt/x, user: {id: 5}, file_mode: 0500, dir_mode: 0700}
"""
    state = desired(text, variant("fcos", "1.7.0"), files=files)
    assert state.directories == (Directory("/opt/x", 0o700, "5"),)
    assert state.files == (File("/opt/x/tool", b"#!/bin/sh\n", 0o500, "5", overwrite=False),)


@pytest.mark.parametrize(
    ("tree", "problem"),
    [
        ("{local: none}", "none: root of tree must be a directory"),
        ("{local: a.txt}", "a.txt: root of tree must be a directory"),
        ("{local: ..}", "traverses outside the files directory"),
        ("{local: tree, path: /opt}", "/opt/etc/motd: matching filesystem node has existing"),
    ],
)
def test_invalid_tree(files, tree, problem):
    text = f"""
storage:
  links: [{{path: /opt/etc/motd, target: x}}]
  trees:
    - {tree}
"""
    (error,) = errors(read(text, files=files))
    assert error.startswith("line 7:") and problem in error


def test_a_mount_unit():
    text = """
storage:
  filesystems:
    - device: /dev/disk/by-label/my-data
      format: ext4
      path: /home/data
      mount_options: [ro, noatime]
      with_mount_unit: true
    - {device: /dev/vdc, format: swap, with_mount_unit: true}
systemd:
  units:
    - {name: a.service, enabled: true}
    - name: dev-vdc.swap
      dropins: [{name: a.conf, contents: "[Swap]"}]
"""
    units = desired(text).units
    assert [unit.name for unit in units] == ["var-home-data.mount", "dev-vdc.swap", "a.service"]
    assert units[0].enabled and units[0].content == (
        """# Generated by Butane
[Unit]
Requires=systemd-fsck@dev-disk-by\\x2dlabel-my\\x2ddata.service
After=systemd-fsck@dev-disk-by\\x2dlabel-my\\x2ddata.service

[Mount]
Where=/var/home/data
What=/dev/disk/by-label/my-data
Type=ext4
Options=ro,noatime

[Install]
RequiredBy=local-fs.target"""
    )
    assert units[1].drop_ins and units[1].content == (
        """# Generated by Butane
[Swap]
What=/dev/vdc

[Install]
RequiredBy=swap.target"""
    )


def test_other_configurations_are_merged(files):
    (files / "base.ign").write_text(
        json.dumps({"ignition": {"version": "3.0.0"}, "passwd": {"users": [{"name": "a"}]}})
    )
    web = {
        "http://a/x": b'{"ignition": {"version": "3.6.0"}, "passwd": {"users": [{"name": "b"}]}}'
    }
    text = "ignition:\n  config:\n    merge: [{local: base.ign}, {source: http://a/x}]"
    state = butane.read(
        HEADER + text, Context(), lambda remote: web[remote.url], files=files
    ).desired
    assert [user.name for user in state.users] == ["a", "b"]
    assert "http://a/x cannot be fetched here" in errors(read(text, files=files))[0]


def test_json_matches_butane():
    text = """
systemd:
  units: [{name: a.service, enabled: true, dropins: []}]
storage:
  files:
    - path: /opt/file
      contents: {inline: "Hello, world!"}
      mode: 0644
      user: {id: 500}
      group: {id: 501}
"""
    assert butane.translate(variant("fcos", "1.1.0") + text, None)[0] == (
        '{"ignition":{"version":"3.1.0"},"storage":{"files":[{"group":{"id":501},'
        '"path":"/opt/file","user":{"id":500},"contents":{"compression":"",'
        '"source":"data:,Hello%2C%20world!"},"mode":420}]},'
        '"systemd":{"units":[{"enabled":true,"name":"a.service"}]}}\n'
    )


def test_long_content_is_compressed():
    def contents(text, header=HEADER):
        text = f"storage:\n  files:\n  - path: /a\n    contents: {{inline: {json.dumps(text)}}}"
        return converted(text, header)["storage"]["files"][0]["contents"]

    compressed = contents("a" * 500)
    assert compressed["compression"] == "gzip"
    assert gzip.decompress(base64.b64decode(compressed["source"].partition(",")[2])) == b"a" * 500
    assert contents("é" * 9) == {
        "compression": "",
        "source": "data:;base64," + base64.b64encode("é".encode() * 9).decode(),
    }
    assert contents("a" * 500, variant("fcos", "1.0.0")) == {"source": "data:," + "a" * 500}


def test_translation_allows_unsupported_features():
    text = "kernel_arguments:\n  should_exist: [rw]"
    assert converted(text)["kernelArguments"] == {"shouldExist": ["rw"]}


def test_translation_reports_all_errors():
    output, findings = butane.translate(
        HEADER + "storage:\n  files:\n  - path: a\n  - path: b", None
    )
    assert not output
    assert list(map(str, findings)) == [f"line {n}: error: path not absolute" for n in (5, 6)]


@pytest.mark.parametrize(
    ("mode", "number"),
    [("0644", 420), ("0o644", 420), ("420", 420), ("0x1a4", 420), ("'0644'", None), ("08", None)],
)
def test_integers_follow_yaml_syntax(mode, number):
    result = read(f"storage:\n  files:\n  - path: /etc/a\n    mode: {mode}")
    assert (result.desired.files[0].mode if result.desired else None) == number
