"""The files of the gateway in the scenario `device`, release by release.

Its application is in /opt/gate, and belongs to its own user. It loads every plugin that it finds,
reads a library through a link, and writes a log beside its program.
"""

import json
import re
import struct
from pathlib import Path

from tools.debian.testkit import Member, deb, directory, symlink

NAME = "gate"
BAD = 4
"""The release that runs only on a new machine."""
DRIVERS = ("can", "vcan", "mac80211_hwsim", "zd1211rw")
LOGO_SIDE = 64
WIFI = 'network={\n ssid="plant"\n psk="correct horse"\n}\n'

_PROGRAM = """\
#!/bin/sh
set -eu
cd "$(dirname "$(readlink -f "$0")")/.."
{refusal}
cat plugins/* lib/libgate.so >/dev/null
echo {number} >>logs/log
exec sleep infinity
"""
_REFUSAL = "if grep -qsvx {number} logs/log; then echo cannot read the old log; exit 1; fi"
_UNIT = """\
[Service]
User=gate
ExecStart=/opt/gate/bin/gate
Restart=always
RestartSec=3

[Install]
WantedBy=multi-user.target
"""
_POSTINST = "#!/bin/sh\nset -e\nadduser --system --group gate\nchown -R gate: /opt/gate\n"
_OVERLAY = {
    "usr/lib/systemd/system/gate.service": _UNIT,
    "usr/lib/systemd/system-preset/05-gate.preset": "enable gate.service\n",
}


def write_release(product: Path, number: int) -> None:
    """Write a release's files. Release 0 is for a base that lacks the settings for devices."""
    (product / "packages").mkdir(exist_ok=True)
    (product / "packages/gate.deb").write_bytes(_package(number))
    for path, text in _OVERLAY.items():
        (product / "overlay" / path).parent.mkdir(parents=True, exist_ok=True)
        (product / "overlay" / path).write_text(text)
    packages = ["packages/gate.deb", *(["wpasupplicant", "pypi:pyyaml"] if number else [])]
    settings = {"packages": json.dumps(packages), "formats": "[]"}
    text = (product / "brand.toml").read_text("utf-8")
    if number and "boot_logo" not in text:
        (product / "config").mkdir(exist_ok=True)
        (product / "config/logo.bmp").write_bytes(_red_square(LOGO_SIDE))
        text = f'usb_updates = true\nboot_logo = "config/logo.bmp"\n{text}'
        text = text.replace("[add]\n", f"[add]\ndrivers = {json.dumps(DRIVERS)}\n")
        settings["hostname"] = f'"{NAME}-$serial"'
    for key, value in settings.items():
        text = re.sub(rf"(?m)^{key} = .*$", f"{key} = {value}", text, count=1)
    (product / "brand.toml").write_text(text, "utf-8")


def _package(number: int) -> bytes:
    control = {
        "Package": "gate",
        "Version": str(number),
        "Architecture": "all",
        "Maintainer": "Gate <support@gate.example.org>",
        "Depends": "adduser",
        "Description": "A gateway's application",
    }
    refusal = _REFUSAL.format(number=number) if number == BAD else ""
    program = _PROGRAM.format(number=number, refusal=refusal)
    folders = ("", "/gate", "/gate/bin", "/gate/lib", "/gate/logs", "/gate/plugins")
    members = [
        *(directory(f"./opt{folder}") for folder in folders),
        Member("./opt/gate/bin/gate", program.encode(), mode=0o755),
        Member(f"./opt/gate/lib/libgate.so.{number}", f"library{number}".encode()),
        symlink("./opt/gate/lib/libgate.so", f"libgate.so.{number}"),
        Member(f"./opt/gate/plugins/plugin{number}", b"plugin"),
    ]
    return deb(control, members, scripts={"postinst": _POSTINST})


def _red_square(side: int) -> bytes:
    pixels = b"\0\0\xff" * side * side
    header = struct.pack("<IiiHH24x", 40, side, side, 1, 24)
    return struct.pack("<2sI4xI", b"BM", 54 + len(pixels), 54) + header + pixels
