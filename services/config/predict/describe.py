"""Describes a desired state, as a one-line summary or as JSON without secrets."""

from __future__ import annotations

from dataclasses import asdict
from typing import Any

from services.config.apply.presets import FROM_IGNITION
from services.config.cloudconfig import services
from services.config.desired import DesiredState, File, Luks, Remote, Unit, User
from services.config.foreign_networks import TRANSLATED
from services.config.read import SCRIPTS
from services.config.ssh_keys import is_public_key
from services.lib.text.plural import counted
from services.lib.text.redaction import redact_url


def summary(desired: DesiredState, source: str = "") -> str:
    """Count what a config lists, as in "applied on every boot: 1 user, 2 files".

    `source` is the config's text. Generated files and units count only if it names them.
    """
    parts = [f"hostname {desired.hostname}"] if desired.hostname else []
    parts += ["kernel arguments"] if desired.kernel else []
    parts += ["mirrored system disk"] if desired.mirror else []
    parts += ["encrypted STATE"] if desired.state_volume else []
    parts += [counted(number, noun) for noun, number in _counts(desired, source).items() if number]
    if any(item.path == services.UPDATE_CONF for item in desired.env_files):
        parts.append("update settings")
    parts += dict.fromkeys(script.name for script in desired.scripts)
    if desired.script is not None:
        parts.append("a script")
    if not parts and desired.files:
        parts.append(", ".join(file.path for file in desired.files))
    when = "on the first boot" if desired.first_boot_only else "on every boot"
    return f"applied {when}: {', '.join(parts) or 'nothing'}"


def _counts(desired: DesiredState, source: str) -> dict[str, int]:
    generated = {FROM_IGNITION}
    if not desired.first_boot_only:
        generated |= {path for path in ("/etc/hosts", *services.FILES) if path not in source}
    paths = {
        file.path for file in desired.files if not file.path.startswith((f"{SCRIPTS}/", TRANSLATED))
    }
    implied = {name for name in services.IMPLIED_UNITS if name.partition(".")[0] not in source}
    return {
        "user": len({user.name for user in desired.users if not user.keys_only}),
        "group": len({group.name for group in desired.groups}),
        "password": len({entry.user for entry in desired.passwords if entry.secret}),
        "disk": len(desired.disks),
        "array": len(desired.arrays),
        "encrypted volume": len(desired.volumes),
        "filesystem": len(desired.filesystems),
        "directory": len(desired.directories),
        "file": len(paths - generated),
        "link": len(desired.links),
        "unit": len({unit.name for unit in desired.units} - implied),
    }


def as_json(desired: DesiredState, *, contents: bool = False) -> dict[str, Any]:
    """Return the parsed config.

    Passwords, HTTP headers and the credentials in URLs are never included. The texts of files,
    units and scripts may hold secrets too, so they are included only with `contents`.
    """

    def text(data: bytes | str | Remote | None) -> dict[str, Any] | None:
        if isinstance(data, Remote):
            return {"url": redact_url(data.url)}
        if data is None:
            return None
        raw = data.encode(errors="replace") if isinstance(data, str) else data
        shown = {"text": raw.decode(errors="backslashreplace")} if contents else {}
        return {"bytes": len(raw), **shown}

    def file(item: File) -> dict[str, Any]:
        return {
            **_pick(item, "path user group overwrite"),
            "mode": _octal(item.mode),
            "content": None if item.keep_existing else text(item.content),
            "append": list(map(text, item.append)),
        }

    def unit(item: Unit) -> dict[str, Any]:
        drop_ins = [{"name": part.name, "content": text(part.content)} for part in item.drop_ins]
        fields = _pick(item, "name enabled masked runtime command")
        return {**fields, "content": text(item.content), "drop_ins": drop_ins}

    return {
        **_pick(desired, "first_boot_only hostname"),
        "users": [_user(user) for user in desired.users],
        "groups": [_pick(group, "name gid system exists members") for group in desired.groups],
        "passwords": [_pick(entry, "user locked expired") for entry in desired.passwords],
        "disks": [asdict(disk) for disk in desired.disks],
        "kernel_arguments": _kernel_arguments(desired),
        "arrays": [asdict(array) for array in desired.arrays],
        "volumes": [_volume(volume) for volume in desired.volumes],
        "state_volume": _volume(desired.state_volume) if desired.state_volume else None,
        "mirror": list(desired.mirror),
        "filesystems": [asdict(filesystem) for filesystem in desired.filesystems],
        "directories": [{**asdict(d), "mode": _octal(d.mode)} for d in desired.directories],
        "files": [file(item) for item in desired.files if item.path != FROM_IGNITION],
        "links": [asdict(link) for link in desired.links],
        "env_files": [
            {"path": item.path, "variables": [name for name, _ in item.values]}
            for item in desired.env_files
        ],
        "units": list(map(unit, desired.units)),
        "scripts": [
            {
                **_pick(script, "name frequency"),
                "content": text(script.program or "\n".join(c.text for c in script.commands)),
            }
            for script in desired.scripts
        ],
        "script": text(desired.script),
    }


def _kernel_arguments(desired: DesiredState) -> dict[str, Any] | None:
    if not desired.kernel:
        return None
    return {
        "should_exist": list(desired.kernel.wanted),
        "should_not_exist": list(desired.kernel.unwanted),
        "addons": [name for name, _ in desired.kernel.addons],
    }


def _volume(volume: Luks) -> dict[str, Any]:
    return {
        **_pick(volume, "name device label uuid wipe discard options open_options"),
        **_pick(volume, "tpm pcrs threshold"),
        "has_key_file": volume.key is not None,
        "tang": [{"url": redact_url(t.url), "thumbprint": t.thumbprint} for t in volume.tang],
    }


def _user(user: User) -> dict[str, Any]:
    return {
        **_pick(user, "name uid comment home primary_group groups shell system exists expires"),
        "sudo_rules": user.sudo_rules,
        "has_password": bool(user.password and user.password[0] not in "*!"),
        "keys": [key if is_public_key(key) else "(not a public key)" for key in user.keys],
        "key_urls": list(map(redact_url, user.key_urls)),
    }


def _pick(item: object, names: str) -> dict[str, Any]:
    """Return the named fields. A field that is added later stays hidden until it is listed."""
    return {name: getattr(item, name) for name in names.split()}


def _octal(mode: int | None) -> str | None:
    return None if mode is None else f"{mode:04o}"
