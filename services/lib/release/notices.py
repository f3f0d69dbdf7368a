"""The archives of copyright notices that the image and its extensions carry.

An archive is a tar file, compressed with xz, so ordinary tools can read it too. `index.json` lists
the components, and names the member that holds the text of each.
"""

from __future__ import annotations

import io
import json
import lzma
import tarfile
from collections.abc import Iterable
from dataclasses import dataclass

from services.lib.errors import StrakeError

DIRECTORY = "usr/share/licenses"
SUFFIX = ".tar.xz"
COMMON = "usr/share/common-licenses"
"""The licences that Debian's copyright files refer to instead of quoting them."""

_INDEX = "index.json"


class NoticesError(StrakeError):
    """An archive of notices is damaged, or has no such component."""


@dataclass(frozen=True, slots=True, order=True)
class Notice:
    """The copyright notice and licence of a component.

    Attributes:
        text: empty if the notice could not be obtained.
        source: the name and version of the Debian source package, if there is one.
        linked_into: the packages that contain this component's code, if it is not a package itself.
    """

    name: str
    version: str
    text: str
    source: str = ""
    linked_into: tuple[str, ...] = ()


def pack(notices: Iterable[Notice]) -> bytes:
    """Return a reproducible archive of the notices. Those with the same text share a member."""
    member_by_text: dict[str, str] = {}
    rows = []
    for notice in sorted(notices):
        member = member_by_text.setdefault(notice.text, f"{notice.name}_{notice.version}.txt")
        rows.append(
            {
                "name": notice.name,
                "version": notice.version,
                "source": notice.source,
                "linked_into": notice.linked_into,
                "file": member if notice.text else "",
            }
        )
    files = {_INDEX: json.dumps({"version": 1, "components": rows}, indent=0) + "\n"}
    files |= {member: text for text, member in member_by_text.items() if text}
    out = io.BytesIO()
    with tarfile.open(fileobj=out, mode="w", format=tarfile.GNU_FORMAT) as tar:
        for name, text in files.items():
            info = tarfile.TarInfo(name)
            data = text.encode()
            info.size = len(data)
            tar.addfile(info, io.BytesIO(data))
    return lzma.compress(out.getvalue())


def unpack(archive: bytes, where: str) -> tuple[Notice, ...]:
    """Return the notices in an archive. Raises NoticesError, which names `where`."""
    try:
        with tarfile.open(fileobj=io.BytesIO(lzma.decompress(archive))) as tar:
            streams = ((member.name, tar.extractfile(member)) for member in tar)
            files = {name: stream.read().decode() for name, stream in streams if stream}
        return tuple(
            Notice(
                row["name"],
                row["version"],
                files[row["file"]] if row["file"] else "",
                row["source"],
                tuple(row["linked_into"]),
            )
            for row in json.loads(files[_INDEX])["components"]
        )
    except (lzma.LZMAError, tarfile.TarError, KeyError, TypeError, ValueError) as error:
        raise NoticesError(f"{where} is not an archive of notices: {error}") from error
