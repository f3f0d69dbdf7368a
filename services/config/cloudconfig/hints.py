"""Hints for unrecognized cloud-config keys, most of which come from cloud-init."""

from __future__ import annotations

from collections.abc import Mapping

from services.config import spelling
from services.config.cloudconfig import keys
from services.config.cloudconfig.keys import Key

_UNIT = "use runcmd, or add a unit under coreos.units"
_PACKAGES = "there is no package manager: run a container, or put the program in /opt/bin"
_DISKS = "use Ignition or Butane to set up disks, or a .mount unit for an existing filesystem"

_CLOUD_INIT = {
    _UNIT: "ansible chef puppet salt_minion mcollective swap",
    _PACKAGES: """packages apt apt_update apt_upgrade apt_sources yum_repos yum_repo_dir zypper snap
        snappy rh_subscription""",
    _DISKS: "disk_setup fs_setup mounts mount_default_fields",
    "the filesystem grows automatically": "growpart resize_rootfs",
    "write /etc/systemd/timesyncd.conf with write_files": "ntp",
    "write a unit that calls timedatectl set-timezone": "timezone",
    "add the certificate to /etc/ssl/certs with write_files": "ca_certs",
    "host keys are generated on the first boot": "ssh_keys ssh_deletekeys ssh_genkeytypes",
    "use coreos": "flatcar container_linux",
    "the lists of all parts are always concatenated": "merge_how merge_type",
    "cloud-init is not installed": """cloud_config_modules cloud_init_modules cloud_final_modules
        datasource datasource_list final_message manage_resolv_conf output
        phone_home power_state system_info""",
}
"""Each piece of advice, with the unsupported keys that it is for."""


_SYNONYMS = {
    "data": "content",
    "expires": "expiredate",
    "home": "homedir",
    "inline": "content",
    "mode": "permissions",
    "password_hash": "hashed_passwd",
    "ssh_keys": "ssh_authorized_keys",
    "url": "uri",
}
"""The names that other formats use for the keys of an entry."""


def intended(name: str, known: Mapping[str, Key]) -> str:
    """Return the known key that the unknown key `name` was probably meant to be, or ""."""
    if known is keys.USER and name in ("chpasswd", "password"):
        return ""  # without a password, the user is still the one that was meant
    if known is not keys.CLOUD_CONFIG and _SYNONYMS.get(name) in known:
        return _SYNONYMS[name]
    return spelling.closest(name, known)


def _where_it_belongs(name: str, known: Mapping[str, Key]) -> str:
    if known is keys.CLOUD_CONFIG:
        if name in keys.COREOS:
            return "it belongs under coreos"
        if name in keys.FILE or name in keys.USER:
            section = "write_files" if name in keys.FILE else "users"
            return f"it belongs to an entry of {section}"
    elif known is keys.USER and name == "password":
        return "use hashed_passwd or plain_text_passwd"
    elif known is keys.FILE and name in ("user", "group"):
        return "use owner"
    elif name in keys.CLOUD_CONFIG:
        return "it belongs at the top level, without indentation"
    return ""


def hint(name: str, known: Mapping[str, Key]) -> str:
    """Return a hint for the unknown key `name`, or "". `known` are the valid keys at its level."""
    if misplaced := _where_it_belongs(name, known):
        return misplaced
    for advice, names in _CLOUD_INIT.items():
        # Inside an entry, `ssh_keys` is not cloud-init's key but a synonym, which is handled below.
        if name in names.split() and (known is keys.CLOUD_CONFIG or name not in _SYNONYMS):
            return advice
    suggestion = intended(name, known)
    return f'did you mean "{suggestion}"?' if suggestion else ""
