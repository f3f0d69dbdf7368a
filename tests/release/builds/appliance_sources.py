"""The files of the appliance in docs/release/appliance.md, for the scenario in `appliance`.

The *agent* is the vendor's own Debian package, acme-agent. Its postinst does what such scripts
often do: it adds a user, makes a key and starts a service. The `[[first_boot]]` table keeps that
key out of the image, so that each machine makes its own.
"""

import json
import re
from collections.abc import Sequence
from pathlib import Path

from tools.debian.testkit import Member, deb, directory

KERNEL_ARGUMENT = "transparent_hugepage=never"
SLOT_MIB = 1280
AGENT_KEY = "/etc/acme/device.key"
AGENT_REPORT = "/var/lib/acme/seen"
PACKAGE_FILE = "packages/acme-agent_1.0_all.deb"
DEFAULT_HOSTNAME = "acme-default"

_AGENT = f"""\
#!/bin/sh
set -eu
case $1 in
    make-key) od -An -N16 -tx1 /dev/urandom >{AGENT_KEY} ;;
    report) id -un >{AGENT_REPORT} ;;
esac
"""
_AGENT_UNIT = """\
[Service]
Type=oneshot
RemainAfterExit=yes
User=acme
ExecStart=/usr/bin/acme-agent report

[Install]
WantedBy=multi-user.target
"""
_POSTINST = """\
#!/bin/sh
set -e
adduser --system --group --home /var/lib/acme acme
acme-agent make-key
/bin/systemctl daemon-reload
systemctl enable --now acme-agent.service
service acme-agent restart
"""
_SETTINGS = f"""\
kernel_arguments = ["{KERNEL_ARGUMENT}"]
default_config = "config/default.yaml"
slot_size_mib = {SLOT_MIB}
"""
_TABLES = f"""
[remove]
parts = ["fleet", "etcd", "gear", "rkt", "cockpit", "docker", "kubernetes"]
packages = ["git", "qemu-guest-agent"]

[[first_boot]]
name = "acme-key"
files = ["{AGENT_KEY}"]
command = "acme-agent make-key"
before = ["acme-agent.service"]
"""


def write(product: Path) -> None:
    """Add the agent's package, the default config and the settings to a new product."""
    for name, content in (
        (PACKAGE_FILE, _agent_package()),
        ("config/default.yaml", f"#cloud-config\nhostname: {DEFAULT_HOSTNAME}\n".encode()),
    ):
        (product / name).parent.mkdir(exist_ok=True)
        (product / name).write_bytes(content)
    settings = product / "brand.toml"
    settings.write_text(_SETTINGS + settings.read_text("utf-8") + _TABLES, "utf-8")


def choose_services(product: Path, services: Sequence[str]) -> None:
    """List the agent and these Debian packages, and enable the units of the same names."""
    settings = product / "brand.toml"
    line = f"packages = {json.dumps([*services, PACKAGE_FILE])}"
    text = re.sub(r"(?m)^packages = .*$", line, settings.read_text("utf-8"), count=1)
    settings.write_text(text, "utf-8")
    preset = product / f"overlay/usr/lib/systemd/system-preset/05-{product.name}.preset"
    lines = (f"enable {name}.service\n" for name in ("acme-agent", *services))
    preset.write_text("".join(lines), "utf-8")


def _agent_package() -> bytes:
    control = {
        "Package": "acme-agent",
        "Version": "1.0",
        "Architecture": "all",
        "Maintainer": "Acme Box <support@acme.example.org>",
        "Depends": "adduser",
        "Description": "Reports as which user it runs",
    }
    directories = ("etc", "etc/acme", "usr", "usr/bin", "usr/lib", "usr/lib/systemd")
    members = [
        *(directory(f"./{name}") for name in (*directories, "usr/lib/systemd/system")),
        Member("./usr/bin/acme-agent", _AGENT.encode(), mode=0o755),
        Member("./usr/lib/systemd/system/acme-agent.service", _AGENT_UNIT.encode()),
    ]
    return deb(control, members, scripts={"postinst": _POSTINST})
