"""Finds commands in units and scripts that work on Flatcar or Fedora CoreOS, but not here.

Shell code is not parsed. Only well-known programs are looked for, where a command can begin.
"""

from __future__ import annotations

import re
from collections.abc import Iterator

from services.config.desired import Level
from services.config.notice import Notice, about_file
from services.config.predict.setup import ProvisionedMachine

_COMMAND = re.compile(
    r"""(?:^[ \t]*+(?P<unit>Exec(?:Condition|Reload|St\w+)=[-@:+!]*)?|[;&|(`]|(?<=sh)\ -\w*c\ +["'])
    [ \t]*+(?:(?:sudo|exec|if|then|else|do|while|until|!|\w+=[\w./:-]*+)[ \t]++){0,8}
    (?:(?:/usr)?/s?bin/)?(?P<program>[a-z][\w.-]*+)(?=(?P<rest>[ \t][^;&|\n]{0,1000}|$|[;)"']))""",
    re.MULTILINE | re.VERBOSE,
)
_IN_CONTAINER = re.compile(
    r"""\b(?:(?:docker|podman) (?:run|exec|create)|toolbox) (?:'[^']*+'|"[^"]*+"|[^;&|\n'"])*+"""
    r"|^(?:Exec|Health\w+|Environment)=.*",
    re.MULTILINE,
)
_QUOTED_WORD = re.compile(r"'([\w./-]+)'")
_DIRECTORIES = ("/usr/bin", "/usr/sbin", "/usr/local/bin", "/usr/local/sbin", "/opt/bin")
_ELSEWHERE = "run it in a container or with `toolbox`, or put it in /opt/bin or in an extension"
_PROGRAMS = {
    "apt apt-get bootc dnf ostree rpm yum": "there is no package manager",
    "bootupctl flatcar-update grubby": "strakectl updates the system and its boot loader",
    "btrfs iscsiadm lvcreate mdadm mkfs.btrfs mkfs.xfs pvcreate vgcreate": "use the metal flavor",
    "containerd crictl ctr dockerd runc": "see the extensions docker and kubernetes",
    "firewall-cmd": "use nft or iptables",
    "nmcli nmstatectl wg wg-quick": "use files in /etc/systemd/network",
    "restorecon semanage semodule setenforce setsebool": "the SELinux policy is fixed",
    "wget": "use curl",
    "alternatives bzip2 chronyc dig ethtool gpg ifconfig ipset ipvsadm jq lsof nc ncat netstat "
    "parted rsync sgdisk skopeo socat unzip xz zstd": _ELSEWHERE,
}
_ADVICE = {name: advice for names, advice in _PROGRAMS.items() for name in names.split()}
_BUILT_IN = frozenset({"br_netfilter", "nf_conntrack", "overlay", "wireguard", "zram"})
_LAYERING = ("install", "uninstall", "remove", "override", "apply-live", "ex", "usroverlay")
_ENGINE_ONLY = ("swarm", "service", "stack", "node", "config", "plugin", "trust")
_DOCKER = "enable the docker extension, by listing docker in /etc/strake/extensions.conf"
_BASH_ONLY = re.compile(
    r"\[\[ |<<<|<\(|&>|(?:^|(?<=[;&'\"]))[ \t]*+(?:source|declare|function) ", re.MULTILINE
)
_SH_SCRIPT = re.compile(r"#! ?\S*/(?:env )?sh\b")
_SH_COMMAND = re.compile(r"^Exec\w+=[-+!]*(?:\S*/)?sh -\w*c (.*)", re.MULTILINE)


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the commands that fail although their unit or script starts."""
    for path, text in setup.code.items():
        where = path or "the script"
        for clue, reason in _missing_features(text, setup):
            yield about_file(path, f"{where} uses {clue}, but {reason}", clue)
        if path.endswith((".yaml", ".yml")):
            continue
        code = _QUOTED_WORD.sub(r"\1", text.replace("\\\n", " "))
        code = _IN_CONTAINER.sub("", code)
        for command in _COMMAND.finditer(code):
            if reason := _problem(command, setup):
                yield about_file(path, f"{where}: {reason}", command["program"])
            elif command["program"] == "modprobe" and _may_lack_module(command["rest"], setup):
                note = f"{where}: not checked: modprobe fails unless the feature is built in"
                yield about_file(path, note, "modprobe", Level.INFO)
        is_sh = _SH_SCRIPT.match(setup.texts.get(path, setup.scripts))
        for_sh = code if is_sh else "\n".join(_SH_COMMAND.findall(code))
        if "bash" not in for_sh and (found := _BASH_ONLY.search(for_sh)):
            syntax = found[0].strip()
            yield about_file(path, f"{where} uses `{syntax}`, but sh is dash: use bash", syntax)


def _problem(command: re.Match[str], setup: ProvisionedMachine) -> str:
    program = command["program"]
    words = (word.strip("\"')") for word in re.split(r"\d?>| #", command["rest"])[0].split())
    verb, *operands = [word for word in words if word and not word.startswith("-")] or [""]
    if program == "rpm-ostree":
        return _rpm_ostree(verb, operands)
    if program == "docker" and verb in _ENGINE_ONLY and not setup.has_docker:
        return f"podman has no `docker {verb}`: {_DOCKER}"
    if program == "docker" and verb == "compose" and _lacks_compose(setup):
        return "`docker compose` needs the program docker-compose: install it in /opt/bin"
    # `commands` reports the program of an Exec line.
    if program in _ADVICE and not command["unit"] and _lacks(program, setup):
        return f"the image has no {program}: {_ADVICE[program]}"
    return ""


def _may_lack_module(arguments: str, setup: ProvisionedMachine) -> bool:
    names = set(re.findall(r"(?<=\s)\w[\w-]*", arguments))
    return not names <= _BUILT_IN and not setup.machine.listdir("/usr/lib/modules")


def _lacks(program: str, setup: ProvisionedMachine) -> bool:
    if any(setup.machine.stat(f"{directory}/{program}") for directory in _DIRECTORIES):
        return False
    is_installed = any(f"{directory}/{program}" in setup.words for directory in _DIRECTORIES[2:])
    return not (is_installed or setup.extension_may_have(program))


def _lacks_compose(setup: ProvisionedMachine) -> bool:
    is_installed = any(path.endswith("-compose") for path in (*setup.intent.paths, *setup.words))
    return not (is_installed or setup.has_docker) and _lacks("docker-compose", setup)


def _rpm_ostree(verb: str, operands: list[str]) -> str:
    fails = f"`rpm-ostree {verb}` fails"
    if verb == "install" and operands:
        return (
            f"{fails}, as there is no package layering: get {', '.join(operands[:20])} from a "
            "container or `toolbox`, as a program in /opt/bin, or as a system extension"
        )
    if verb in _LAYERING:
        return f"{fails}, as there is no package layering: use a container or a system extension"
    if verb == "kargs":
        return f"{fails}: use kernel_arguments in this config"
    if verb.startswith("initramfs"):
        return f"{fails}: the kernel and what it boots with are signed as one file"
    if verb == "rebase" and any(
        re.search(r"ostree-|://|\.\w+/|\$|^fedora", word) for word in operands
    ):
        return f"{fails} for an image or another system: it only changes the channel"
    return ""


def _missing_features(text: str, setup: ProvisionedMachine) -> Iterator[tuple[str, str]]:
    """Yield the devices and sockets that the code takes for granted, with the reason."""
    if re.search(r"/run/(?:docker/lib)?containerd/\S*\.sock", text) and _lacks("containerd", setup):
        yield "containerd.sock", f"the image has no containerd: {_DOCKER}"
    if "zram" not in text or setup.machine.listdir("/usr/lib/modules"):
        return
    if "/zram0" in text and not re.search(r"zramctl .*(?:--find|-f)\b|hot_add", setup.everything):
        yield "zram0", "that device does not exist until `zramctl --find` creates it"
    if re.search(r"zstd.*comp_algorithm|zramctl .*zstd", text):
        yield "zstd", "this kernel's zram lacks it: use lz4"
