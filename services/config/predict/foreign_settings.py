"""Finds settings that a program of the image reads on Flatcar or Fedora CoreOS, but not here."""

from __future__ import annotations

import re
from collections.abc import Iterator
from fnmatch import fnmatchcase

from services.config.notice import Notice, about_file
from services.config.predict.setup import ProvisionedMachine

_FIREWALL = "/etc/nftables.conf"
_FEDORA_FIREWALL = "/etc/sysconfig/nftables.conf"
_CONSOLE = "strake-console.service"
_SSHD = "sshd takes its options from /etc/ssh/sshd_config.d"
_PLACES = {
    r"/etc/(?:sysconfig|default|conf\.d)/sshd?(?:-.*)?": _SSHD,
    r"/etc/ssh/ssh_host_(?:rsa|ecdsa)_key": "name it with HostKey in /etc/ssh/sshd_config.d",
    r"/etc/crypto-policies/.*": f"there are no system-wide crypto policies; {_SSHD}",
    r"/(?:etc|var/lib)/nftables/.*|/etc/sysconfig/nftables.*": (
        f"nftables.service reads {_FIREWALL}: include it there"
    ),
    r"/etc/authselect/.*|/etc/pam\.d/(?:\w+-auth(?<!common-auth)|postlogin|system-[\w-]+)": (
        "PAM reads /etc/pam.d/common-auth and the files beside it"
    ),
    r"/etc/security/pwquality\.conf.*": "the image has no pam_pwquality",
    r"/etc/pki/tls/(?:openssl.*|cert\.pem|certs/ca-bundle.*)": "OpenSSL reads /etc/ssl",
    r"/etc/alternatives/.*": "the image's links to programs are fixed",
    r"/etc/coreos/iptables-legacy\.stamp": "iptables always uses nftables",
    r"/etc/bashrc|/etc/bash/.*": "bash reads /etc/bash.bashrc and /etc/profile.d",
    r"/etc/vim?rc": "vim reads /etc/vim",
    r"/etc/etcd/etcd\.conf|/etc/default/etcd": "set the variables in a drop-in for etcd.service",
    r"/etc/flatcar-cgroupv1": "there is only cgroup v2",
    r"/etc/(?:ostree|torcx)/.*": "releases and extensions come from the release repository",
    r"/etc/(?:sysconfig/qemu-ga|qemu-ga/.*|default/qemu-guest-agent)": (
        "set ALLOW_RPCS in a drop-in for qemu-guest-agent.service, and the rest in "
        "/etc/qemu/qemu-ga.conf"
    ),
    r"/etc/udev/hwdb\.d/.*": "there is no hardware database: use /etc/udev/rules.d",
}
"""Patterns of paths that nothing in the image reads, each with the reason or an alternative."""
_UNIT_SETTINGS = re.compile(r"/etc/(?:sysconfig|conf\.d)/([^/]+)")
"""The environment file of a service on other systems: /etc/sysconfig/NAME for NAME.service."""
_PAM_SETTINGS = re.compile(
    r"/etc/security/(access|faillock|namespace|pwhistory|time)\.(?:conf|d/.*)"
)
_INCLUDE = re.compile(r'^[ \t]*include[ \t]+"([^"\n]+)"', re.MULTILINE)


def why_unread(path: str, setup: ProvisionedMachine) -> str:
    """Return why a file of the config has no effect, or ""."""
    if path == _FEDORA_FIREWALL and _FIREWALL not in setup.intent.paths:
        return ""  # nftables.service reads Fedora's file, unless /etc/nftables.conf is changed.
    if pam := _PAM_SETTINGS.fullmatch(path):
        module = f"pam_{pam[1]}.so"
        return "" if module in setup.everything else f"add {module} to the files in /etc/pam.d"
    if "/.bashrc.d/" in path and ".bashrc.d" not in setup.everything:
        return "the default .bashrc does not read this directory: use /etc/profile.d"
    if path.startswith("/etc/binfmt.d/"):
        is_started = "systemd-binfmt" in setup.everything + " ".join(setup.intent.started)
        return "" if is_started else "add Wants=systemd-binfmt.service to a unit that needs it"
    return _why_misplaced(path, setup)


def _why_misplaced(path: str, setup: ProvisionedMachine) -> str:
    for pattern, reason in _PLACES.items():
        if re.fullmatch(pattern, path):
            return "" if _is_named(path, setup) else reason
    if (found := _UNIT_SETTINGS.fullmatch(path)) and not _is_named(path, setup):
        unit = f"{found[1]}.service"
        # Only a unit that comes from an extension might read the file.
        if setup.units.path(unit) or not setup.extension_may_have(unit):
            return "no unit of the image reads this directory: use a drop-in"
    return ""


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield what a config expects of the other systems' units and sample files."""
    stopped = setup.intent.stopped
    for name in stopped:
        if name.startswith("serial-getty@") and _CONSOLE not in stopped:
            yield Notice(
                f"turning off {name} leaves the console's login on: mask {_CONSOLE}", (name,)
            )
    for path, text in setup.texts.items():
        if path in (_FIREWALL, _FEDORA_FIREWALL):
            yield from _missing_includes(path, text, setup)
        elif re.search(r"/sshd?@?\.service\.d/", path) and "ExecStart=" not in text:
            for variable in re.finditer(r"\b(OPTIONS|SSHD_OPTS)=", text):
                yield about_file(path, f"{variable[1]} has no effect: {_SSHD}", variable[1])


def _missing_includes(path: str, text: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    for included in _includes(text):
        if not re.search(r"[*?[]", included) and setup.lacks(included):
            message = f"nftables.service loads no rules: {included} does not exist"
            yield about_file(path, message, included)


def _includes(text: str) -> list[str]:
    return [name if name.startswith("/") else f"/etc/{name}" for name in _INCLUDE.findall(text)]


def _is_named(path: str, setup: ProvisionedMachine) -> bool:
    """Return whether another file of the config refers to a path."""
    mention = rf"(?m)^[^#\n]*{re.escape(path)}(?![\w.-])"
    for other, text in setup.texts.items():
        if other == path:
            continue
        if path in text and re.search(mention, text):
            return True
        if "nft" in other and any(fnmatchcase(path, pattern) for pattern in _includes(text)):
            return True
    return False
