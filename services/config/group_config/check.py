"""Validates a config for a cluster. The verdict is the same on every machine of a release."""

from __future__ import annotations

import re
import tarfile
from collections.abc import Iterator
from dataclasses import asdict, replace
from pathlib import Path
from typing import Any

from services.config import addresses, userdata, writable_paths
from services.config.desired import Context, DesiredState, File, Level
from services.config.group_config import layers, rules
from services.config.group_config.templates import resources
from services.config.machine import LocalMachine, Node, Volume
from services.config.notice import Notice
from services.config.predict import describe
from services.config.predict.check import predict
from services.config.predict.inventory import UNKNOWN, UNLISTED, Inventory
from services.config.predict.simulation import LowerLayer

_RELEASE_ETC = "usr/lib/strake/etc.tar"
_UNKNOWN_TREES = ("/dev", "/proc", "/run", "/sys", "/tmp", "/var")
_DOWNLOAD_TIMEOUT_S = 20
_DEPENDS_ON_MACHINE = re.compile(r"does not exist|no such user|no group")
"""Errors about something that the platform's config or another group's can provide."""


class ShippedRelease:
    """The running release as it was shipped: its /usr and its /etc, and nothing of this machine."""

    def __init__(self, root: Path = Path("/")) -> None:
        self._machine = LocalMachine(root)
        self._listed = Inventory()
        for directory in ("/", "/etc", *_UNKNOWN_TREES, *writable_paths.LINKS.values()):
            self._listed.add(directory, Node("directory", 0o755))
        for directory in _UNKNOWN_TREES:  # the entry says that the directory's content is unknown
            self._listed.add(f"{directory}/{UNLISTED}", Node("file"))
        if (root / _RELEASE_ETC).exists():
            with tarfile.open(root / _RELEASE_ETC) as archive:
                for member in archive:
                    self._add(member, archive)
        else:
            self._listed.add(f"/etc/{UNLISTED}", Node("file"))

    def _add(self, member: tarfile.TarInfo, archive: tarfile.TarFile) -> None:
        path = "/etc/" + member.name.removeprefix("./").removeprefix("etc/")
        for parent in Path(path).parents:
            self._listed.nodes.setdefault(str(parent), Node("directory", 0o755))
        kind = "directory" if member.isdir() else "link" if member.issym() else "file"
        stream = archive.extractfile(member) if member.isreg() else None
        node = Node(kind, member.mode & 0o7777, member.uid, member.gid)
        self._listed.add(
            path, node, target=member.linkname, content=stream.read() if stream else None
        )

    def _layer(self, path: str) -> LowerLayer:
        is_state = any(writable_paths.within(path, top) for top in ("/etc", *_UNKNOWN_TREES))
        if is_state:
            return self._listed
        return self._machine

    def node(self, path: str) -> Node | None:
        return self._layer(path).node(path)

    def content(self, path: str) -> bytes:
        return self._layer(path).content(path)

    def readlink(self, path: str) -> str:
        return self._layer(path).readlink(path)

    def listdir(self, directory: str) -> list[str]:
        return self._layer(directory).listdir(directory)

    def volume(self, device: str) -> Volume | None:
        return None


def check(data: bytes, release: LowerLayer, cmdline: str) -> dict[str, Any]:
    """Return `valid`, `format`, `summary`, `findings` and the `watched` keys of templates."""
    context = Context(addresses=addresses.UNSUBSTITUTED, cmdline=cmdline)
    parsed = layers.parse(data, context, layers.downloader(_DOWNLOAD_TIMEOUT_S))
    summary = ""
    templates: list[resources.Resource] = []
    if desired := parsed.desired:
        templates, _ = resources.read(desired.files)
        summary = describe.summary(desired, parsed.source).partition(": ")[2]
        notices = [*rules.remarks(desired), *_predicted(desired, templates, release)]
        if summary == "nothing" and not parsed.errors:
            # After a misspelled key, such a config would take everything off the machines.
            is_mistake = any(finding.level is Level.WARNING for finding in parsed.findings)
            level = Level.ERROR if is_mistake else Level.WARNING
            notices.append(Notice("the config sets nothing", level=level))
        parsed = parsed.with_notices(notices)
    is_valid = parsed.desired is not None and not parsed.errors
    return {
        "valid": is_valid,
        "format": userdata.decode(data).kind,
        "summary": summary if is_valid else "",
        "findings": [asdict(finding) for finding in parsed.findings],
        "watched": sorted({key for template in templates for key in template.keys}),
    }


def _predicted(
    desired: DesiredState, templates: list[resources.Resource], release: LowerLayer
) -> Iterator[Notice]:
    """Yield the predicted problems. The templates' outputs count as files of unknown content."""
    rendered = tuple(File(t.dest, UNKNOWN, user=t.owner, group=t.group) for t in templates)
    for notice in predict(replace(desired, files=(*rendered, *desired.files)), release).notices:
        if notice.text.startswith(resources.RESOURCES) and "{{" in notice.text:
            continue  # {{.src}} is not a placeholder that someone forgot to fill in
        if notice.level is Level.ERROR and _DEPENDS_ON_MACHINE.search(notice.text):
            yield replace(notice, level=Level.WARNING)
        else:
            yield notice
