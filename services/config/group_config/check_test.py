import json
import tarfile
from pathlib import Path
from urllib.parse import quote

import pytest

from services.config.group_config.check import ShippedRelease, check
from services.config.predict.inventory import Inventory

IMAGE = Inventory.loads((Path(__file__).parents[3] / "os/inventory/inventory.json").read_text())
BUTANE = "variant: fcos\nversion: 1.5.0\n"
WIPING = {"ignition": {"version": "3.4.0"}, "storage": {"disks": [{"device": "/dev/vdb"}]}}
MERGE = {
    "version": "3.4.0",
    "config": {"merge": [{"source": f"data:,{quote(json.dumps(WIPING))}"}]},
}
MIME = (
    'Content-Type: multipart/mixed; boundary="b"\n\n'
    "--b\nContent-Type: text/cloud-config\n\n{}\n--b--\n"
)


def findings(text, level):
    result = check(text.encode(), IMAGE, "")
    assert result["valid"] is (level != "error")
    return "\n".join(f"{f['line']}: {f['text']}" for f in result["findings"] if f["level"] == level)


def template(text="", dest="/etc/app.conf", extra=""):
    resource = (
        f'[template]\nsrc = "a.tmpl"\ndest = "{dest}"\nprefix = "app/"\nkeys = ["/db/"]\n{extra}'
    )
    return f"""#cloud-config
write_files:
  - path: /etc/confd/conf.d/a.toml
    content: {json.dumps(resource)}
  - path: /etc/confd/templates/a.tmpl
    content: |
      first
      {text}
"""


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        (BUTANE + "storage:\n  disks: [{device: /dev/vdb}]", "4: storage.disks is refused"),
        (
            BUTANE + "storage:\n  raid: [{name: a, level: raid1, devices: [/dev/a]}]",
            "storage.raid is",
        ),
        (BUTANE + "storage:\n  luks: [{name: a, device: /dev/a}]", "storage.luks is refused"),
        (BUTANE + "storage:\n  filesystems: [{device: /dev/vdb}]", "storage.filesystems is"),
        (BUTANE + "boot_device: {mirror: {devices: [/dev/a, /dev/b]}}", "3: boot_device is"),
        (json.dumps(WIPING), "storage.disks is refused"),
        (json.dumps({"ignition": MERGE}), "storage.disks is refused"),
        ("\ufeff#cloud-config\r\nfs-setup: [{device: /dev/vdb}]\r\n", "2: fs_setup is refused"),
        (MIME.format("disk_setup: {/dev/vdb: {}}"), "disk_setup is refused"),
        ("#!/bin/sh\ntrue", "a script cannot be"),
        (BUTANE + "storage: {files: [{path: /etc/a, contents: {local: a}}]}", "embed the files"),
        ("nonsense", "not recognized"),
        ("#cloud-config\nwrite_fils: [{path: /etc/a}]", "the config sets nothing"),
        ("#cloud-config\nwrite_files: [{path: /usr/x}]", "read-only"),
        ("#cloud-config\nwrite_files: [{path: /etc/fleet/join-token}]", "managed by fleet"),
        (
            BUTANE + "storage: {links: [{path: /etc/a, target: /etc/hosts, hard: true}]}",
            "hard link",
        ),
        (
            template('{{lookupIP "a"}}'),
            '8: /etc/confd/templates/a.tmpl, line 2: function "lookupIP"',
        ),
        (template(dest="/etc/systemd/system/a.service"), "could run commands as root"),
        (template(dest="/home/core/.ssh/authorized_keys"), "could run commands as root"),
        (template(extra='mode = "0755"'), "is an executable file"),
        (template(extra='owner = "core"\nuid = 500'), "owner and uid exclude each other"),
        (template(extra="gid = 4294967295"), "not a valid gid"),
        (template(extra='check_cmd = "{{getv \\"/a\\"}}"'), "no other action"),
        (template(extra='reload = "x"'), "unknown key reload"),
        (template().replace("templates/a", "templates/b"), "does not contain"),
    ],
)
def test_refused(text, expected):
    assert expected in findings(text, "error")


@pytest.mark.parametrize(
    ("text", "level", "expected"),
    [
        ("#cloud-config\nruncmd: [ls]", "info", "2: the effects of runcmd cannot be undone"),
        ("#cloud-config\nwrite_files: [{path: /etc/fstab}]", "info", "at the next boot"),
        (
            "#cloud-config\nwrite_files: [{path: /etc/a, owner: app}]",
            "warning",
            "user app does not",
        ),
        ("", "warning", "the config sets nothing"),
        (template(extra='owner = "nginx"'), "warning", "user nginx does not"),
        (template(extra='check_cmd = "nginx -t -c /etc/app.conf"'), "warning", "the old file"),
        (template('{{getv "/web/port"}}'), "warning", "reads /web/port, which `keys`"),
    ],
)
def test_named(text, level, expected):
    assert expected in findings(text, level)


def test_a_valid_template_names_its_keys():
    result = check(
        template('{{getv "/db/host"}}', extra='check_cmd = "true {{.src}}"').encode(), IMAGE, ""
    )
    assert (result["findings"], result["watched"]) == ([], ["/app/db"])


def test_the_release_hides_the_machines_own_state(system):
    with tarfile.open(system.root / "usr/lib/etc.tar", "w") as archive:
        archive.add(system.root / "etc/passwd", "etc/passwd")
    (system.root / "usr/lib/strake").mkdir()
    (system.root / "usr/lib/etc.tar").rename(system.root / "usr/lib/strake/etc.tar")
    for directory in ("/etc/app", "/var/app"):
        system.write(f"{directory}/own", "")
    release = ShippedRelease(system.root)
    assert b"core:" in release.content("/etc/passwd")
    text = b"#cloud-config\nwrite_files: [{path: /etc/app}, {path: /var/app}]"
    assert check(text, release, "")["valid"]
