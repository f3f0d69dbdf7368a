"""Finds files and links that nothing on the machine reads, or that their users cannot use.

For example, /etc/cron.d/backup has no effect, because the image has no cron, and
/etc/sysctl.d/tuning has none, because its name does not end in .conf.

A file whose path is in the config's units or scripts is not reported as unread, because the owner's
own programs may read it.
"""

from __future__ import annotations

import os
import re
from collections.abc import Iterator
from itertools import islice
from pathlib import PurePosixPath

from services.config import writable_paths
from services.config.apply import quadlets
from services.config.desired import DEFAULT_USER
from services.config.notice import Notice, about_file, did_you_mean, misspelling_of
from services.config.predict import foreign_settings, rebuilders, tmpfiles
from services.config.predict.setup import ProvisionedMachine
from services.config.predict.unit_files import TYPES
from services.lib.release import extension_names

_TIME = "systemd-timesyncd sets the time; use /etc/systemd/timesyncd.conf"
_TIMER = "use a timer unit"
_UNIT = "use a unit in /etc/systemd/system"
_PODMAN = "podman runs the containers and reads /etc/containers, unless the docker extension is on"
_FIREWALL = "use iptables-restore.service"
_DNS = "systemd-resolved resolves names; use /etc/systemd/resolved.conf"
_READERS = {
    "auditd": ("/etc/audit", ""),
    "chronyd": ("/etc/chrony /etc/chrony.conf /etc/chrony.d /etc/chrony.keys", _TIME),
    "cloud-init": ("/etc/cloud /var/lib/cloud", "put the settings in this config"),
    "cockpit-bridge": ("/etc/cockpit", "list cockpit in /etc/strake/extensions.conf"),
    "containerd": ("/etc/containerd", _PODMAN),
    "crio": ("/etc/crio", "podman runs the containers and reads /etc/containers"),
    "cron": (
        "/etc/anacrontab /etc/cron.d /etc/cron.daily /etc/cron.hourly /etc/cron.monthly "
        "/etc/cron.weekly /etc/crontab /var/spool/cron",
        _TIMER,
    ),
    "dnsmasq": ("/etc/dnsmasq.conf /etc/dnsmasq.d", _DNS),
    "dockerd": ("/etc/docker/daemon.json /etc/default/docker /etc/sysconfig/docker", _PODMAN),
    "dracut": ("/etc/dracut.conf /etc/dracut.conf.d", "there is no initrd"),
    "exportfs": ("/etc/exports /etc/exports.d /etc/nfs.conf /etc/idmapd.conf", ""),
    "fail2ban-server": ("/etc/fail2ban", ""),
    "firewalld": ("/etc/firewalld", _FIREWALL),
    "grub-mkconfig": ("/etc/default/grub /etc/grub.d", "the kernel command line is signed"),
    "iscsid": ("/etc/iscsi", ""),
    "loadkeys": ("/etc/vconsole.conf /etc/default/keyboard", "the console has the US layout"),
    "logrotate": ("/etc/logrotate.conf /etc/logrotate.d", "use /etc/systemd/journald.conf"),
    "lvm": ("/etc/lvm", ""),
    "mdadm": ("/etc/mdadm /etc/mdadm.conf", ""),
    "multipathd": ("/etc/multipath /etc/multipath.conf", ""),
    "netfilter-persistent": (
        "/etc/iptables /etc/sysconfig/iptables /etc/sysconfig/ip6tables",
        _FIREWALL,
    ),
    "ntpd": ("/etc/ntp.conf /etc/ntpsec", _TIME),
    "polkitd": ("/etc/polkit-1", "use /etc/sudoers.d"),
    "rkt-stage1": ("/etc/rkt/net.d /etc/rkt/paths.d /etc/rkt/stage1.d", "podman runs rkt's pods"),
    "rsyslogd": ("/etc/rsyslog.conf /etc/rsyslog.d", "use /etc/systemd/journald.conf"),
    "sssd": ("/etc/sssd", ""),
    "systemd-coredump": (
        "/etc/systemd/coredump.conf /etc/systemd/coredump.conf.d",
        "see /var/crash",
    ),
    "systemd-oomd": ("/etc/systemd/oomd.conf /etc/systemd/oomd.conf.d", ""),
    "systemd-journal-upload": (
        "/etc/systemd/journal-upload.conf /etc/systemd/journal-upload.conf.d",
        "use /etc/strake/journal-upload.conf",
    ),
    "kdumpctl": ("/etc/kdump.conf", ""),
    "tuned": ("/etc/tuned", "use /etc/sysctl.d"),
    "systemd-rc-local-generator": ("/etc/rc.local /etc/rc.d", _UNIT),
    "systemd-sysv-generator": ("/etc/init.d /etc/init", _UNIT),
    "ufw": ("/etc/ufw /etc/default/ufw", _FIREWALL),
}
"""Programs of other distributions, each with the paths that only it reads, and an alternative."""
_READER_OF = {path: name for name, (paths, _) in _READERS.items() for path in paths.split()}
_PROGRAM_DIRECTORIES = (
    "/usr/bin",
    "/usr/sbin",
    "/usr/local/bin",
    "/usr/local/sbin",
    "/opt/bin",
    "/usr/lib/systemd/system-generators",
)
_CERTIFICATES = (".crt", ".pem", ".cer", ".der")
_SUFFIXES = (
    (r"/(?:etc|run)/(?:sysctl|tmpfiles|sysusers|environment)\.d", (".conf",)),
    (r"/etc/(?:ssh/sshd?_config|security/limits|containers/\w+\.conf)\.d", (".conf",)),
    (r"/(?:etc|run)/systemd/(?:system/|user/|network/)?[^/]+\.d", (".conf",)),
    (r"/(?:etc|run)/systemd/(?:system|user)", tuple(f".{kind}" for kind in TYPES)),
    (r"/(?:etc|run)/systemd/(?:system|user)-preset", (".preset",)),
    (r"/(?:etc|run)/systemd/network", (".network", ".netdev", ".link")),
    (r"/(?:etc|run)/containers/systemd", tuple(f".{kind}" for kind in quadlets.SUFFIXES)),
    (r"/(?:etc|run)/udev/rules\.d", (".rules",)),
    (r"/etc/sysupdate(?:\.[^/]+)?\.d", (".conf", ".transfer", ".feature")),
    (r"/etc/profile\.d", (".sh",)),
    (r"/etc/ssl/certs", (".pem", ".crt", ".cer", ".0")),
    (r"/usr/local/share/ca-certificates|/etc/pki/ca-trust/source/\w+", _CERTIFICATES),
    (r"/(?:etc|var/lib)/extensions", (".raw",)),
)
"""Directories in which only files with certain suffixes are read."""
_DAEMON_USERS = {
    "/etc/systemd/network": "systemd-network",
    "/etc/systemd/resolved.conf": "systemd-resolve",
    "/etc/systemd/timesyncd.conf": "systemd-timesync",
}
"""The settings that a daemon reads without root's rights, each with the daemon's user."""
_SECRET = re.compile(
    r"""^[ \t]*(Environment=(?:.*[ "'])??|)((?:FLEET|LOCKSMITHD|FLANNELD)_ETCD_PASSWORD"""
    r"""|etcd_password|UPDATE_SERVER_TOKEN|DOWNLOAD_PASSWORD|PrivateKey|PresharedKey)"""
    r"""[ \t]*=[ \t]*["']?[^\s"'$]""",
    re.MULTILINE,
)
"""A setting whose value is a secret, and is neither empty nor a $VARIABLE.

Group 1 is not empty if the setting is part of an `Environment=` line. Group 2 is its name.
"""
_USER_DIRECTORIES = (".cache", ".config", ".local")
_DOCKER_BRIDGE = re.compile(r"(?<![\w.])(?:172\.17\.(?:0|42)\.1(?!\d)|docker0\b)")
_OWN_BRIDGE = re.compile(r"(?:Address=|[Ss]ubnet\W{1,4}|addr(?:ess)? add )172\.17\.|Kind=bridge")


def check(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Yield the problems of the config's files and links."""
    for path in setup.intent.paths:
        node = setup.machine.node(path)
        if node is None or writable_paths.why_ignored(path):
            continue
        if reason := _why_unread(path, setup):
            yield about_file(path, f"{path} has no effect: {reason}")
        elif node.kind == "link":
            yield from _link(path, setup)
    yield from _secrets(setup)
    yield from _homes(setup)
    yield from tmpfiles.check(setup)
    yield from foreign_settings.check(setup)
    yield from _extensions(setup)
    yield from rebuilders.check(setup)
    if not setup.has_docker:
        yield from _docker(setup)


def _why_unread(path: str, setup: ProvisionedMachine) -> str:
    """Return why nothing on the machine reads a file, or "" if something may."""
    if reason := _why_daemon_cannot_read(path, setup):
        return reason
    directory, _, name = path.rpartition("/")
    # For /etc/cron.d/backup, these are that path and /etc/cron.d, but neither /etc nor /.
    places = [path, *map(str, PurePosixPath(path).parents)][:-2]
    if setup.words.intersection((*places, f"./{name}")):
        return ""  # a container or program of the config reads it
    # The only program that reads this path, such as cron, or "" if `_READERS` has none.
    program = next((_READER_OF[place] for place in places if place in _READER_OF), "")
    if program and not _may_have_program(program, setup):
        _, advice = _READERS[program]
        return f"the image has no {program}" + (f": {advice}" if advice else "")
    if not program and (reason := foreign_settings.why_unread(path, setup)):
        return reason
    if name in setup.words:  # A unit or script mentions the file's name, and so may read it.
        return ""
    return _why_wrong_suffix(directory, name)


def _why_daemon_cannot_read(path: str, setup: ProvisionedMachine) -> str:
    machine = setup.machine
    for prefix, name in _DAEMON_USERS.items():
        user = machine.accounts.users.get(name)
        if user and path.startswith(prefix) and (obstacle := machine.obstacle(user, path, os.R_OK)):
            return f"the user {name} may not read {obstacle}: use mode 0644, or the group {name}"
    return ""


def _may_have_program(program: str, setup: ProvisionedMachine) -> bool:
    """Return whether a program exists, is used by the config, or may come from an extension."""
    paths = [f"{directory}/{program}" for directory in _PROGRAM_DIRECTORIES]
    is_present = any(setup.machine.stat(path) or path in setup.words for path in paths)
    return is_present or setup.extension_may_have(program)


def _why_wrong_suffix(directory: str, name: str) -> str:
    """Return which suffix a file's name needs in order to be read, or "" if the name is fine."""
    for pattern, suffixes in _SUFFIXES:
        if re.fullmatch(pattern, directory) and not name.endswith(suffixes):
            wanted = (
                " or ".join(suffixes) if len(suffixes) <= 4 else f"a type such as {suffixes[0]}"
            )
            return f"in {directory}, only names that end in {wanted} are read"
    return ""


def _link(path: str, setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report a dangling symlink that points into the read-only image, or is in /etc/systemd."""
    machine = setup.machine
    real = machine.resolve(path)
    is_unit = path.startswith("/etc/systemd/")
    if (machine.is_read_only(real) or is_unit) and setup.lacks(real):
        directory, _, name = real.rpartition("/")
        close = misspelling_of(name, machine.listdir(directory or "/"))
        advice = did_you_mean(close and f"{directory}/{close}")
        yield about_file(path, f"{path} links to {real}, which does not exist{advice}")


def _secrets(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Name the secrets of etcd, updates and WireGuard that every local user can read.

    Only the first secret of each file is examined. A secret in a unit's `Environment=` is always
    reported, because `systemctl show` prints it whatever the file's mode. Any other secret is
    reported if its file is world-readable, and is not below /root or /etc/wireguard.
    """
    for path, text in setup.texts.items():
        node = setup.machine.node(path)
        for match in islice(_SECRET.finditer(text), 1):
            environment_prefix = match[1]
            key = match[2]
            is_world_readable = node and node.mode & 0o004
            if environment_prefix and "/systemd/" in path:
                advice = "`systemctl show` prints it: use EnvironmentFile= with a file of mode 0600"
            elif not is_world_readable or path.startswith(("/root/", "/etc/wireguard/")):
                continue
            elif "/systemd/network/" in path:
                advice = "give the file the mode 0640 and the group systemd-network"
            else:
                advice = "give the file the mode 0600"
            yield about_file(path, f"every user can read {key} in {path}; {advice}", key)


def _homes(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report the directories in a user's home that belong to root, and so break its programs.

    Missing parents of a file are created for root. So a config that writes
    /home/ann/.config/app.conf leaves ~/.config to root. The outermost such directory is reported if
    the config gives the file to the user, or if the directory is ~/.cache, ~/.config or ~/.local.
    """
    machine = setup.machine
    users = (user for user in machine.accounts.users.values() if _is_person(user.name, user.uid))
    homes = {machine.resolve(user.home): user for user in users}
    found: dict[str, tuple[str, str]] = {}
    for path in (*setup.intent.paths, *setup.intent.directories):
        node = machine.node(path)
        real = machine.resolve(path, follow=False)
        # The directories from this path up to /, innermost first.
        chain = [(real, node)] if node and node.kind == "directory" else []
        chain += machine.walk_up(path, follow=False)
        home = next((name for name, _ in chain if name in homes), "")
        if node is None or not home:
            continue
        user = homes[home]
        root_owned = [name for name, info in chain if name.startswith(f"{home}/") and info.uid == 0]
        if not root_owned:
            continue
        outermost = root_owned[-1]
        if node.uid == user.uid or outermost.endswith(_USER_DIRECTORIES):
            found.setdefault(user.home + outermost.removeprefix(home), (user.name, path))
    for directory, (name, path) in found.items():
        text = (
            f"{directory} belongs to root, so {name} cannot write to it, which breaks programs "
            f"such as podman: list it and the directories below it as directories that {name} owns"
        )
        yield about_file(path, text)


def _is_person(name: str, uid: int) -> bool:
    # System users have UIDs below 1000, and 65534 is nobody.
    return (uid >= 1000 and uid != 65534) or name == DEFAULT_USER


def _extensions(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report the listed extensions that the image does not know, or cannot download."""
    published = extension_names.published(setup.machine.text(extension_names.PUBLISHED))
    for path in (path for path in extension_names.LISTS if path in setup.texts):
        for name in sorted(setup.extensions.difference(published)):
            if name in setup.texts[path]:
                advice = did_you_mean(misspelling_of(name, published))
                text = (
                    f"{name} in {path} has no effect, unless your release repository publishes "
                    f"such an extension; this image knows {', '.join(published)}{advice}"
                )
                yield about_file(path, text, name)
        settings = setup.machine.text("/etc/coreos/update.conf")
        if setup.extensions and re.search(r"(?m)^SERVER=\W?disabled", settings):
            yield about_file(path, f"{path} has no effect: SERVER=disabled prevents the download")


def _docker(setup: ProvisionedMachine) -> Iterator[Notice]:
    """Report the uses of Docker Engine's bridge and options on a machine that runs podman."""
    # A config that sets up a bridge of its own, or the subnet 172.17, may use those names rightly.
    has_bridge = _OWN_BRIDGE.search(setup.everything)
    for path, text in (*setup.texts.items(), ("", setup.scripts)):
        code = re.sub(r"(?m)^[ \t]*#.*", "", text)
        where = path or "the script"
        if not has_bridge and (match := _DOCKER_BRIDGE.search(code)):
            message = (
                f"{where} uses {match[0]}, but this machine does not have Docker's bridge docker0 "
                "(172.17.0.1): podman's bridge is podman0 (10.88.0.1), and exists only while a "
                "container runs; listen on 0.0.0.0, and use host.containers.internal in containers"
            )
            yield about_file(path, message, match[0])
        if "/docker.service.d/" in path and "DOCKER_OPTS" in code:
            yield about_file(path, f"DOCKER_OPTS has no effect: {_PODMAN}", "DOCKER_OPTS")
