"""Adapts the network files of a config that was written for Flatcar or Fedora CoreOS.

There are two changes:

- NetworkManager's key files are translated into files for systemd-networkd, whose names begin with
  `70-nm-`.
- A .network file that matches `Name=eth0` would match nothing on a machine whose interface is
  called ens3. So that line becomes `PermanentMACAddress=`, with the address of the first interface.
  `eth1` means the second one. This is skipped if the config itself names an interface ethN.

The results are ordinary files of the config, so they stay in effect after a rollback to any
release.
"""

from __future__ import annotations

import re
from collections.abc import Collection, Iterator, Sequence
from contextlib import suppress
from dataclasses import replace
from fnmatch import fnmatchcase
from pathlib import Path

from services.config.desired import DesiredState, File
from services.config.notice import Notice, about_file
from services.config.writable_paths import KEY_FILES
from services.lib.systemd import unit_file

TRANSLATED = "/etc/systemd/network/70-nm-"
"""The start of the paths of translated key files."""

_NETWORK_FILE = re.compile(r"/(?:etc|run)/systemd/network/[^/]+\.network")
_MAX_BYTES = 64 << 10
_MAX_KEY_FILES = 500
_MAX_NOTICES = 100


def adapt(
    desired: DesiredState, macs: Sequence[str], generated_macs: Collection[str] = ()
) -> tuple[DesiredState, list[Notice]]:
    """Return the adapted state, and notices about what was left out or guessed.

    Args:
        macs: the MAC addresses of the interfaces that the config calls eth0, eth1 and so on. It is
            empty if the interfaces really have those names.
        generated_macs: the names of the bonds and bridges that keep a generated MAC address. Any
            other bond or bridge takes the address of one of its members.
    """
    notices: list[Notice] = []
    if translated := tuple(_translated(desired.files, generated_macs, notices)):
        desired = replace(desired, files=(*desired.files, *translated))
    if macs and not _names_interfaces(desired):
        desired = _with_macs(desired, macs, notices)
    return desired, notices[:_MAX_NOTICES]


def with_generated_macs(root: Path = Path("/")) -> tuple[str, ...]:
    """Return the names of the translated devices whose .netdev file has no `MACAddress=`.

    Earlier releases translated bonds and bridges without that setting, so systemd-networkd
    generated their addresses. Today's translation would give them a member's address. The result is
    for `generated_macs` of `adapt`, so that a machine in service keeps its addresses.
    """
    directory, _, prefix = TRANSLATED.rpartition("/")
    names = []
    for path in sorted((root / directory.removeprefix("/")).glob(f"{prefix}*.netdev")):
        with suppress(OSError):
            device = unit_file.settings(path.read_text(errors="replace")).get("NetDev", {})
            if "MACAddress" not in device:
                names.append(device.get("Name", ""))
    return tuple(names)


def _text(file: File) -> str:
    """Return the text of a file, or "" if it is remote, has appended parts, or is too large."""
    if not isinstance(file.content, bytes) or file.append or len(file.content) > _MAX_BYTES:
        return ""
    return file.content.decode("utf-8-sig", "surrogateescape")


def _translated(
    files: Sequence[File], generated_macs: Collection[str], notices: list[Notice]
) -> Iterator[File]:
    """Yield the networkd files for the key files. Add a notice for each file that is skipped."""
    texts = _key_files(files, notices)
    if not texts:
        return
    # Imported lazily: few configs have key files.
    from services.config.sources import key_files, networkd

    links, notes = key_files.read(texts)
    notices += (about_file(path, f"{path}: {note}") for path in notes for note in notes[path])
    for link in links:
        link.inherits_mac = link.kind in ("bond", "bridge") and link.name not in generated_macs
    for file in networkd.files(links, []):
        # Replace the directory and the prefix: …/zy-bond0.netdev becomes …/70-nm-bond0.netdev.
        name = file.path.rpartition("/")[2].partition("-")[2]
        yield replace(file, path=TRANSLATED + name, mode=0o644)


def _key_files(files: Sequence[File], notices: list[Notice]) -> dict[str, str]:
    texts: dict[str, str] = {}
    for file in files:
        if file.path.rpartition("/")[0] != KEY_FILES:
            continue
        reason = _why_skipped(file)
        if not reason and len(texts) == _MAX_KEY_FILES:
            reason = f"at most {_MAX_KEY_FILES} key files are translated"
        if reason:
            notices.append(about_file(file.path, f"{file.path} has no effect: {reason}"))
        else:
            texts[file.path] = _text(file)
    return texts


def _why_skipped(file: File) -> str:
    if file.mode is None or file.mode & 0o077:
        return "NetworkManager ignores a file that others can read: use mode 0600"
    if isinstance(file.content, bytes) and len(file.content) > _MAX_BYTES:
        return f"it has {len(file.content)} bytes, and the limit is {_MAX_BYTES >> 10} KiB"
    if file.content == b"" and not file.append:
        return "it is empty"
    if not _text(file):
        return "only content that is in the config itself is translated for systemd-networkd"
    return ""


def _names_interfaces(desired: DesiredState) -> bool:
    """Return whether the config itself gives the name ethN to an interface."""
    kinds = (".link", ".netdev", ".rules")
    texts = [_text(file) for file in desired.files if file.path.endswith(kinds)]
    texts += [unit.content or "" for unit in desired.units if unit.name.endswith(kinds)]
    return any(re.search(r'\b(?:Name|NAME) ?= ?"?eth\d+(?![\w.-])', text) for text in texts)


def _with_macs(desired: DesiredState, macs: Sequence[str], notices: list[Notice]) -> DesiredState:
    files = list(desired.files)
    for index, file in enumerate(files):
        if not _NETWORK_FILE.fullmatch(file.path):
            continue
        if text := _matching_macs(file.path, _text(file), macs, notices):
            files[index] = replace(file, content=text.encode(errors="surrogateescape"))
    units = list(desired.units)
    for index, unit in enumerate(units):
        if not unit.name.endswith(".network"):
            continue
        if text := _matching_macs(unit.name, unit.content or "", macs, notices):
            units[index] = replace(unit, content=text)
    return replace(desired, files=tuple(files), units=tuple(units))


def positional_match(text: str) -> unit_file.UnitFileLine | None:
    """Return the `Name=` line of a .network file, if MAC addresses can take its place.

    That requires that [Match] has exactly one `Name=` and no `PermanentMACAddress=`, and that all
    its patterns are like eth0, eth* or eth[01]. The line must also occur literally in `text`, so
    that it can be replaced. A line that is continued with a backslash does not.
    """
    rules = [entry for entry in unit_file.entries(text) if entry.section == "Match"]
    names = [entry for entry in rules if entry.key in ("Name", "PermanentMACAddress")]
    if len(names) != 1 or names[0].line not in text:
        return None
    patterns = names[0].value.split()
    is_positional = all(re.fullmatch(r"eth[\d*?\[\]-]+", pattern) for pattern in patterns)
    return names[0] if patterns and is_positional else None


def _matching_macs(path: str, text: str, macs: Sequence[str], notices: list[Notice]) -> str:
    """Return the new text of a .network file, or "" if it stays as it is."""
    if not (rule := positional_match(text)):
        return ""
    matched = " ".join(
        mac
        for index, mac in enumerate(macs)
        if any(fnmatchcase(f"eth{index}", pattern) for pattern in rule.value.split())
    )
    if not matched:
        return ""
    if len(macs) > 1:
        message = (
            f"{path}: this machine has {len(macs)} network interfaces, and {rule.value} is taken "
            f"to mean {matched}: to be sure, match by MAC address"
        )
        notices.append(about_file(path, message, rule.value))
    replacement = f"# The config has {rule.line}\nPermanentMACAddress={matched}"
    return re.sub(rf"(?m)^[ \t]*{re.escape(rule.line)}", replacement, text, count=1)
