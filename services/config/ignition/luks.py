"""Validates and converts `storage.luks`.

A volume on the root partition of Fedora CoreOS or Flatcar stands for an encrypted STATE. Its file
system entry is not needed, because STATE always has its own ext4.

Clevis unlocks a volume without a password. A *pin* is one of its methods: `tpm2`, `tang` (a key
server), or `sss`, which needs a threshold of other pins.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterator, Mapping
from typing import Any

from services.config.desired import Luks, Remote, Tang, Transport
from services.config.ignition import content, mirrored_disk, system_disk, values
from services.config.ignition.content import ContentError
from services.config.ignition.report import Path, Report

Object = Mapping[str, Any]

_ROOT = re.compile(r"/dev/disk/(?:by-partlabel|by-label|system)/(?P<label>root|ROOT|STATE)")
_NAME = re.compile(r"\w[\w.+-]{0,99}", re.ASCII)
_RESERVED_NAMES = ("control", "root", "state")
_MAX_LABEL_BYTES = 47
_OWN_OPTION = re.compile(r"-[dMS]|--(header|key-file|key-slot|label|subsystem|type)(=|$)")
"""An option of `cryptsetup luksFormat` that a config may not set for an additional disk."""
_STATE_OPTION = re.compile(r"(?!-)|-[chs]$|--(cipher|hash|key-size)(=|$)")
"""An option that STATE takes, or a word without a dash, such as the value of one."""
_PCRS = re.compile(r"((1?\d|2[0-3])(,(?!$)|$))*")
_PIN_KEYS = {
    "sss": {"t", "pins"},
    "tang": {"url", "thp", "adv"},
    "tpm2": {"pcr_bank", "pcr_ids"},
}


def state_entries(tree: Object) -> list[Object]:
    """Return the entries of `storage.luks` that stand for STATE."""
    storage = tree.get("storage", {})
    created = system_disk.created_labels(tree)
    is_mirrored = bool(mirrored_disk.devices(tree))
    entries = []
    for entry in storage.get("luks", ()):
        device = entry.get("device", "")
        match = _ROOT.fullmatch(device)
        # If the config itself creates a partition with that label, the volume is on that one.
        is_root_partition = match is not None and match["label"] not in created
        if is_root_partition or (is_mirrored and device == mirrored_disk.ARRAY):
            entries.append(entry)
    return entries


def state_filesystems(tree: Object) -> list[Object]:
    """Return the entries of `storage.filesystems` that are on an encrypted STATE."""
    names = {name for entry in state_entries(tree) for name in Luks.paths(entry.get("name", ""))}
    return [e for e in tree.get("storage", {}).get("filesystems", ()) if e.get("device") in names]


def enrolling_units(tree: Object) -> list[Object]:
    """Return the units with which Flatcar's manual binds the root partition to the TPM."""
    devices = [entry["device"] for entry in state_entries(tree)]
    return [
        unit
        for unit in tree.get("systemd", {}).get("units", ())
        if "systemd-cryptenroll" in (text := unit.get("contents", ""))
        and any(device in text.split() for device in devices)
    ]


def check_rules(value: Object, path: Path, _version: object, report: Report) -> None:
    """Apply Ignition's own rules to a volume."""
    device = value.get("device", "")
    if "/" in value.get("name", ""):
        report.error((*path, "name"), "device names cannot contain slashes")
    if not device:
        report.error((*path, "device"), "disk device is required")
    elif problem := values.path_problem(device):
        report.error((*path, "device"), problem)
    if len(value.get("label", "").encode()) > _MAX_LABEL_BYTES:
        text = f"luks device labels cannot be longer than {_MAX_LABEL_BYTES} characters"
        report.error((*path, "label"), text)
    _check_clevis(value.get("clevis", {}), (*path, "clevis"), report)


def _check_clevis(clevis: Object, path: Path, report: Report) -> None:
    custom = clevis.get("custom", {})
    if custom.get("pin") and any(clevis.get(key) for key in ("tang", "tpm2", "threshold")):
        text = "cannot use custom clevis config with tpm2, tang, or threshold"
        report.error(path, text)
    if any(custom.values()):
        for key in ("pin", "config"):
            if not custom.get(key):
                report.error((*path, "custom"), f"missing required custom clevis {key}")
    for index, server in enumerate(clevis.get("tang", ())):
        for text in _tang_problems(server):
            report.error((*path, "tang", index), text)


def check_limits(tree: Object, report: Report) -> None:
    """Report what this image cannot do with the volumes of a config."""
    _check_volumes(tree, report)
    _check_state_filesystems(tree, report)
    for unit in enrolling_units(tree):
        text = f"{unit.get('name')} is left out: STATE is bound to the TPM without it"
        report.warn(("systemd", "units", tree["systemd"]["units"].index(unit)), text)


def _check_volumes(tree: Object, report: Report) -> None:
    states = state_entries(tree)
    for index, entry in enumerate(tree.get("storage", {}).get("luks", ())):
        path: Path = ("storage", "luks", index)
        try:
            pins = _pins(entry.get("clevis", {}))
        except ValueError as error:
            report.error((*path, "clevis", "custom"), f"unsupported custom clevis config: {error}")
            continue
        problems = _state_problems if entry in states else _volume_problems
        for key, text in (*_common_problems(entry, pins), *problems(entry, pins)):
            report.error((*path, key), text)
        if entry in states[1:]:
            report.error((*path, "device"), "the config encrypts STATE twice")
        if pins.get("bank", "sha256") != "sha256":
            report.warn((*path, "clevis"), "pcr_bank has no effect: the SHA-256 bank is used")


def _check_state_filesystems(tree: Object, report: Report) -> None:
    for index, entry in enumerate(tree.get("storage", {}).get("filesystems", ())):
        if entry not in state_filesystems(tree):
            continue
        ignored = [key for key in ("uuid", "options", "mountOptions") if entry.get(key)]
        if entry.get("format", "ext4") not in ("ext4", "xfs"):
            ignored.append("format")
        if entry.get("path", "/") != "/":
            ignored.append("path")
        for key in ignored:
            text = f"{key} has no effect: STATE always has its own ext4 file system"
            report.warn(("storage", "filesystems", index, key), text)


def convert(entry: Object, transport: Transport) -> Luks:
    """Convert a valid entry."""
    pins = _pins(entry.get("clevis", {}))
    key = entry.get("keyFile", {})
    return Luks(
        entry["name"],
        entry["device"],
        key=content.content_of(key, transport) if key.get("source") else None,
        label=entry.get("label") or None,
        uuid=entry.get("uuid") or None,
        wipe=entry.get("wipeVolume", False),
        discard=entry.get("discard", False),
        options=tuple(entry.get("options", ())),
        open_options=tuple(entry.get("openOptions", ())),
        tpm=pins.get("tpm2", False),
        pcrs=pins.get("pcrs", "").replace(",", "+"),
        tang=tuple(_tang(server, transport) for server in pins.get("tang", ())),
        threshold=pins.get("threshold") or 1,
    )


def _tang(server: Object, transport: Transport) -> Tang:
    url = server["url"]
    thumbprint = server["thumbprint"]
    given = server.get("advertisement")
    remote = Remote(f"{url.rstrip('/')}/adv/{thumbprint}", transport=transport)
    return Tang(url, thumbprint, given.encode() if given else remote, offline=bool(given))


def _tang_problems(server: Object) -> Iterator[str]:
    try:
        content.check_url(server.get("url", ""))
    except ContentError:
        yield "invalid url: a Tang server needs an http or https URL"
    if not server.get("thumbprint"):
        yield "thumbprint is required"
    try:
        json.loads(server.get("advertisement") or "{}")
    except (ValueError, RecursionError):
        yield "advertisement is not valid JSON"


def _common_problems(entry: Object, pins: Object) -> Iterator[tuple[str, str]]:
    if entry.get("cex", {}).get("enabled"):
        yield "cex", "CEX cards exist only on s390x"
    if problem := values.guid_problem(entry.get("uuid", "")):
        yield "uuid", problem
    if entry.get("keyFile", {}).get("source") in ("data:,", "data:;base64,"):
        yield "keyFile", "the key file is empty"
    if re.search("[\0\n]", "".join((entry.get("label", ""), *entry.get("options", ())))):
        yield "options", "the label and the options cannot contain line breaks or NUL characters"
    holders = len(pins.get("tang", ())) + (1 if pins.get("tpm2") else 0)
    threshold = pins.get("threshold", 0)
    if not 0 <= threshold <= holders:
        yield "clevis", f"threshold is {threshold}, but the TPM and Tang servers number {holders}"
    for server in pins.get("tang", ()):
        if not re.fullmatch(r"[\w-]*", server.get("thumbprint", ""), re.ASCII):
            yield "clevis", "a thumbprint is base64url text, as tang-show-keys prints it"


def _state_problems(entry: Object, pins: Object) -> Iterator[tuple[str, str]]:
    if not entry.get("name"):
        yield "name", "name is required"
    if pins.get("tang"):
        text = "STATE is unlocked before the network is up, so it cannot use Tang"
        yield "clevis", f"{text}: use tpm2, and Tang for additional disks"
    if not set(pins.get("pcrs", "").split(",")) <= {"", "7", "11"}:
        yield "clevis", "STATE is always bound to PCR 7 and PCR 11: remove the other pcr_ids"
    for option in entry.get("options", ()):
        if not _STATE_OPTION.match(option):
            yield "options", f"STATE takes --cipher, --hash and --key-size, but not {option}"


def _volume_problems(entry: Object, _pins: Object) -> Iterator[tuple[str, str]]:
    name = entry.get("name", "")
    if name in _RESERVED_NAMES:
        yield "name", f"the name {name} is reserved for the system: use another"
    elif "/" not in name and not _NAME.fullmatch(name):  # `check_rules` reports a slash.
        yield "name", "a volume needs a name of letters, digits and the characters _ . + -"
    for option in filter(_OWN_OPTION.match, entry.get("options", ())):
        yield "options", f"{option} cannot be changed in `options`"


def _pins(clevis: Object) -> Object:
    """Return a `clevis` object in which a custom config is replaced with the equivalent keys.

    Those are `tpm2`, `tang` and `threshold`. A custom `tpm2` pin also gives `pcrs` and `bank`.

    Raises:
        ValueError: the custom config is invalid, or has no equivalent.
    """
    custom = clevis.get("custom", {})
    if not (custom.get("pin") and custom.get("config")):
        return clevis
    pins: dict[str, Any] = {"tang": []}
    try:
        _add_pin(pins, custom["pin"], json.loads(custom["config"]))
    except (json.JSONDecodeError, TypeError, AttributeError, KeyError, RecursionError) as error:
        raise ValueError(f"it is not a valid config for the pin {custom['pin']}") from error
    return pins


def _tang_server(config: Object) -> Object:
    server = {"url": config["url"], "thumbprint": str(config.get("thp", ""))}
    if "adv" in config:
        server["advertisement"] = json.dumps(config["adv"])
    if problem := next(_tang_problems(server), ""):
        raise ValueError(problem)
    return server


def _pcr_ids(config: Object) -> str:
    ids = config.get("pcr_ids", "")
    pcrs = (",".join(map(str, ids)) if isinstance(ids, list) else str(ids)).replace(" ", "")
    if not _PCRS.fullmatch(pcrs):
        raise ValueError("pcr_ids must be numbers from 0 to 23, separated by commas")
    return pcrs


def _add_pin(pins: dict[str, Any], pin: str, config: Object) -> None:
    """Add a Clevis pin to `pins`. `sss` nests others: {"t": 1, "pins": {"tpm2": {}}}."""
    if pin not in _PIN_KEYS:
        raise ValueError(f"want the pin tpm2, tang or sss, not {pin}")
    if unknown := sorted(config.keys() - _PIN_KEYS[pin]):
        raise ValueError(f"{pin} takes {', '.join(sorted(_PIN_KEYS[pin]))}, not {unknown[0]}")
    if pin == "tang":
        pins["tang"].append(_tang_server(config))
    elif (pin == "tpm2" and "tpm2" in pins) or (pin == "sss" and "threshold" in pins):
        raise ValueError(f"{pin} can be used only once")
    elif pin == "tpm2":
        pcrs = _pcr_ids(config)
        pins |= {"tpm2": True, "pcrs": pcrs, "bank": config.get("pcr_bank", "sha256")}
    else:
        pins["threshold"] = int(config["t"])
        for name, items in config["pins"].items():
            for item in items if isinstance(items, list) else [items]:
                _add_pin(pins, name, item)
