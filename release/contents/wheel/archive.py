"""Write a wheel reproducibly: the same files always give the same bytes."""

from __future__ import annotations

import hashlib
import io
import zipfile
from base64 import urlsafe_b64encode
from collections.abc import Mapping
from dataclasses import dataclass
from itertools import product

_MODE = 0o100644
_TIME = (1980, 1, 1, 0, 0, 0)


@dataclass(frozen=True, slots=True)
class Wheel:
    """A built distribution file. A wheel's name includes its interpreter and platform tags."""

    name: str
    data: bytes


def pack(
    project: str, version: str, tag: str, files: Mapping[str, bytes], metadata: Mapping[str, str]
) -> Wheel:
    """Build a wheel from the files to install and the `.dist-info` metadata files.

    Members are stored uncompressed, because compressor output varies between versions.
    """
    dist_info = f"{project}-{version}.dist-info"
    pure = str(tag.endswith("-none-any")).lower()
    wheel_file = f"Wheel-Version: 1.0\nGenerator: strake\nRoot-Is-Purelib: {pure}\n"
    # The tag cp313.cp315-none-any stands for two: cp313-none-any and cp315-none-any.
    tags = product(*(part.split(".") for part in tag.split("-")))
    wheel_file += "".join(f"Tag: {'-'.join(parts)}\n" for parts in tags)
    metadata_files = {
        name: text.encode() for name, text in {**metadata, "WHEEL": wheel_file}.items()
    }
    members = dict(sorted(files.items()))
    members |= {f"{dist_info}/{name}": data for name, data in sorted(metadata_files.items())}
    record = [f"{name},{_digest(data)},{len(data)}\n" for name, data in members.items()]
    members[f"{dist_info}/RECORD"] = "".join([*record, f"{dist_info}/RECORD,,\n"]).encode()
    target = io.BytesIO()
    with zipfile.ZipFile(target, "w", zipfile.ZIP_STORED) as archive:
        for name, data in members.items():
            member = zipfile.ZipInfo(name, _TIME)
            member.create_system = 3  # Unix, regardless of the build host
            member.external_attr = _MODE << 16
            archive.writestr(member, data)
    return Wheel(f"{project}-{version}-{tag}.whl", target.getvalue())


def _digest(data: bytes) -> str:
    digest = urlsafe_b64encode(hashlib.sha256(data).digest()).decode().rstrip("=")
    return f"sha256={digest}"
