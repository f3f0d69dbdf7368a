"""Helpers and cases that the unit tests share with tests/machine/config_check_test.py."""

from __future__ import annotations

import base64
import json
import random
from functools import cache
from pathlib import Path
from typing import Any

from services.config import addresses, ctl
from services.config.desired import Context
from services.config.predict import scan
from services.config.predict.inventory import Inventory

ROOT = Path(__file__).resolve().parents[3]
INVENTORY = ROOT / "os/inventory/inventory.json"
INSTALL = "[Install]\nWantedBy=multi-user.target\n"
SERVICE = "[Service]\nExecStart=/bin/true\n"
HASH = "$6$salt$" + "a" * 86


@cache
def image() -> Inventory:
    """Return the inventory of the default image."""
    inventory = Inventory.loads(INVENTORY.read_text())
    for fragment in sorted((ROOT / "os/kernel/fragments").glob("*.config")):
        scan.add_kernel_features(inventory, fragment.read_text())
    return inventory


def public_key(kind: str, *fields: bytes, stated: str = "") -> str:
    """Encode the fields of a key as an `authorized_keys` line."""
    blob = b"".join(len(field).to_bytes(4, "big") + field for field in (kind.encode(), *fields))
    return f"{stated or kind} {base64.b64encode(blob).decode()}"


KEY = public_key("ssh-ed25519", bytes(range(32)))


def butane(**sections: Any) -> str:
    """Return a Butane config. `users`, `files`, `units` and so on go to their sections."""
    parents = {"users": "passwd", "groups": "passwd", "units": "systemd"}
    tree: dict[str, dict[str, Any]] = {}
    for name, entries in sections.items():
        tree.setdefault(parents.get(name, "storage"), {})[name] = entries
    body = "".join(f"{name}: {json.dumps(value)}\n" for name, value in tree.items())
    return f"variant: fcos\nversion: 1.5.0\n{body}"


def cloud(**keys: Any) -> str:
    """Return a cloud-config."""
    return "#cloud-config\n" + "".join(f"{key}: {json.dumps(v)}\n" for key, v in keys.items())


def file(path: str, text: str = "x", **more: Any) -> dict[str, Any]:
    """Return an entry of Butane's `storage.files`."""
    return {"path": path, "contents": {"inline": text}, **more}


def unit(name: str, text: str, **more: Any) -> dict[str, Any]:
    """Return an enabled entry of Butane's `systemd.units`."""
    return {"name": name, "enabled": True, "contents": text + INSTALL, **more}


def check(text: str) -> ctl.CheckResult:
    """Check a config against the default image."""
    return ctl.check(text.encode(), image(), Context(addresses=addresses.UNSUBSTITUTED))


def messages(text: str) -> str:
    """Return the findings for a config, one per line."""
    return "\n".join(map(str, check(text).findings))


SSHD_LINES = {
    "PasswordAuthentication no": True,
    "passwordauthentication=No # comment": True,
    "UsePrivilegeSeparation sandbox": True,
    "Protocol 2": True,
    "Ciphers aes256-gcm@openssh.com,aes128-ctr": True,
    "Ciphers -arcfour": True,
    "KexAlgorithms +diffie-hellman-group14-sha1,curve25519-sha256@libssh.org": True,
    "MACs hmac-sha2-512-etm@openssh.com,umac-128@openssh.com": True,
    "Subsystem sftp /usr/lib/openssh/sftp-server": True,
    "Match User nobody\nX11Forwarding no": True,
    "PasswordAuthenticaton no": False,
    "PasswordAuthentication: no": False,
    "PasswordAuthentication off": False,
    "PermitRootLogin prohibit": False,
    "MaxAuthTries many": False,
    "AllowUsers": False,
    "Ciphers arcfour": False,
    "MACs hmac-ripemd160": False,
    "Match User nobody\nUseDNS no": False,
}
"""Configurations, and whether sshd accepts each."""

SUDOERS_LINES = {
    "ann ALL=(ALL) NOPASSWD:ALL": True,
    "ann ALL = (ALL : ALL) NOPASSWD: SETENV: ALL": True,
    "%docker, ann ALL=(root,core) /usr/bin/id, NOPASSWD: /usr/bin/env A=b\\,c, !/usr/bin/su": True,
    "#1000 ALL=ALL": True,
    'Defaults:"ann" !authenticate': True,
    'Defaults env_keep += "A B"': True,
    "Cmnd_Alias TOOLS = /usr/bin/id, /usr/bin/env": True,
    "ann ALL=sudoedit /etc/hosts": True,
    "ann ALL=(ALL) NOPASSWD ALL": False,
    "ann ALL=(ALL) NOPASSWORD: ALL": False,
    "ann ALL=(ALL NOPASSWD: ALL": False,
    "ann ALL=(ALL) NOPASSWD: systemctl": False,
    "ann ALL=(ALL) NOPASSWD:": False,
    "ann (ALL) ALL": False,
    "ALL=(ALL) NOPASSWD: ALL": False,
    "ann ALL=(ALL) all": False,
}
"""Lines of sudoers, and whether visudo accepts each."""

KEY_LINES = {
    KEY: True,
    f'no-pty,command="echo a, b",from="10.0.0.0/8" {KEY} a comment': True,
    public_key("ssh-rsa", b"\1\0\1", b"\0" + b"\xc3" * 256): True,
    KEY[:-8]: False,
    KEY[:-1]: False,
    f"{KEY[:40]} {KEY[40:]}": False,
    public_key("ssh-ed25519", bytes(31)): False,
    public_key("ssh-ed25519", bytes(32), stated="ssh-rsa"): False,
    public_key("ssh-rsa", b"\1\0\1", b"\0" + b"\xc3" * 64): False,
    public_key("ssh-dss", *[b"\1" * 20] * 4): False,
}
"""Lines of `authorized_keys`, and whether OpenSSH can read the key in each."""

_NAMES = ("ann", "bob", "app", "core", "Ann.B", "docker")
_ODD_NAMES = ("Ana Example", " ann", "123", "-x", "a@b", "é", "a:b", "x" * 33, "a\0b", "root", "a$")
_PATHS = (
    "/etc/app",
    "/etc/app/a",
    "/opt/bin/a",
    "/var/lib/a",
    "/home/core/a",
    "/mnt/a",
    "/srv/a/b",
)
_ODD_PATHS = (
    "/etc/ssh", "/etc/hosts", "/etc/hosts/a", "/etc/motd", "/etc/os-release", "/etc/os-release/a",
    "/etc/flatcar", "/etc/flatcar/a", "/etc/mtab", "/etc/xdg/systemd/user/a",
    "/var/run/a", "/var/log", "/usr/local/bin",
    "/home/core/.bashrc", "/home/ann", "/home/ann/.profile", "/usr/bin/a", "/data",
    "/etc/" + "n" * 256, "/etc/a\0b", "/etc/app/a/b", "/root/a", "/etc/resolv.conf", "/opt",
)  # fmt: skip
_INSTALLS = (
    "", "[Install]\nWantedBy=multi-user\n", "[Install]\nAlias=b.socket\n", "[Install]\nAlso=b\n",
    "[Install]\nAlias=dbus.service\n", "[Install]\nAlias=other.service\n",
    "[Install]\nWantedBy=a.target,b.target\n", "[Install]\nRequiredBy=a.target\nAlso=no.service\n",
)  # fmt: skip
_ODD_UNITS = (
    "docker.service", "dokcer.service", "etcd2.service", "dbus.service", "sshd.socket",
    "t@.service",
    "t@1.service", "systemd-remount-fs.service", "fleet.service", "sshd.service", "ssh.service",
)  # fmt: skip


class RandomConfig:
    """Generates configs that are mostly ordinary, with a few values that a machine may reject."""

    def __init__(self, seed: int) -> None:
        self._random = random.Random(seed)

    def text(self) -> str:
        """Return a Butane config or a cloud-config."""
        return self._butane() if self._random.random() < 0.7 else self._cloud()

    def _pick(self, usual: tuple[Any, ...], odd: tuple[Any, ...]) -> Any:
        return self._random.choice(odd if self._random.random() < 0.15 else usual)

    def _some(self, make: Any, key: str, most: int = 2) -> list[dict[str, Any]]:
        entries = [make() for _ in range(self._random.randint(0, most))]
        unique = {entry[key]: entry for entry in entries}.values()
        return [{k: v for k, v in entry.items() if v is not None} for entry in unique]

    def _user(self) -> dict[str, Any]:
        return {
            "name": self._pick(_NAMES, _ODD_NAMES),
            "ssh_authorized_keys": [KEY],
            "uid": self._pick((None, None, 1500), (0, 1000, 1001, 114, 65532, 2**32 - 1)),
            "groups": self._pick((None, ["sudo"]), (["dev"], ["a b"], ["27"], ["4242"], ["bob"])),
            "primary_group": self._pick((None,), ("users", "dev", "4242", "ann")),
            "shell": self._pick((None, "/bin/sh"), ("bash", "/bin/zsh", "/bin/a:b")),
            "gecos": self._pick((None, "A, B"), ("a:b", "a\tb", "é")),
            "system": self._pick((None,), (True,)),
            "no_user_group": self._pick((None,), (True,)),
        }

    def _home(self) -> str | None:
        odd = ("/var/lib/h/h", "/data/h", "/usr/h", "/etc/hosts/h", "h", "/srv", "/home/core")
        return self._pick((None,), odd)  # type: ignore[no-any-return]

    def _node(self) -> dict[str, Any]:
        return {
            "path": self._pick(_PATHS, _ODD_PATHS),
            "overwrite": self._pick((None, True), (None,)),
            "user": self._pick((None, {"name": "core"}), ({"name": "ann"}, {"id": 4242})),
            "group": self._pick((None,), ({"name": "ann"}, {"name": "dev"}, {"name": "docker"})),
        }

    def _link(self) -> dict[str, Any]:
        target = self._pick(
            _PATHS, ("/usr/bin", "/usr/bin/cat", "/etc/hosts", "/etc/ssh", "/nowhere")
        )
        return {**self._node(), "target": target, "hard": self._pick((None,), (True,))}

    def _unit(self) -> tuple[str, str | None]:
        name = self._pick(("a.service", "b.service"), _ODD_UNITS)
        has_text = name[0] in "abt" or self._random.random() < 0.2
        return name, SERVICE + self._pick((INSTALL,), _INSTALLS) if has_text else None

    def _butane(self) -> str:
        def user() -> dict[str, Any]:
            exists = self._pick((None,), (None, False))
            return {**self._user(), "home_dir": self._home(), "should_exist": exists}

        def group() -> dict[str, Any]:
            name = self._pick(("dev", "ops"), (*_ODD_NAMES, "ann", "core", "docker"))
            gid = self._pick((None, 2000), (27, 1000, 1001))
            return {"name": name, "gid": gid, "should_exist": self._pick((None,), (None, False))}

        def service() -> dict[str, Any]:
            name, text = self._unit()
            enabled = self._pick((True,), (False, None))
            mask = self._pick((None,), (True,))
            return {"name": name, "contents": text, "enabled": enabled, "mask": mask}

        return butane(
            users=self._some(user, "name"),
            groups=self._some(group, "name", 1),
            directories=self._some(self._node, "path", 1),
            files=self._some(lambda: {**self._node(), "contents": {"inline": "x"}}, "path"),
            links=self._some(self._link, "path", 1),
            units=self._some(service, "name"),
        )

    def _cloud(self) -> str:
        def written() -> dict[str, Any]:
            owner = self._pick((None, "core:core"), ("ann", "ann:ann", "nobody:dev", "4242"))
            return {"path": self._pick(_PATHS, _ODD_PATHS), "content": "x", "owner": owner}

        def service() -> dict[str, Any]:
            name, text = self._unit()
            runtime = self._pick((None,), (True,))
            return {"name": name, "content": text, "enable": True, "runtime": runtime}

        return cloud(
            users=self._some(lambda: {**self._user(), "homedir": self._home()}, "name"),
            write_files=self._some(written, "path", 3),
            coreos={"units": self._some(service, "name")},
        )
