"""Replaces the remote content of a desired state with bytes, within one limit for all of it."""

from __future__ import annotations

import hashlib
import os
import posixpath
import tempfile
from collections.abc import Callable, Iterable, Mapping
from contextlib import suppress
from dataclasses import dataclass, field, replace
from typing import IO

from services.config import compression
from services.config.desired import DesiredState, File, Luks, Remote
from services.config.errors import ConfigError
from services.config.limits import MAX_BYTES, MAX_DOWNLOAD_BYTES, LimitError, RemainingLimit
from services.config.machine import MachineView
from services.lib.text.redaction import redact_url
from services.lib.text.sizes import mebibytes

Fetch = Callable[[Remote], bytes]
"""Downloads, decompresses and verifies remote content. Raises ConfigError."""

LOCAL = "file://"
_SPOOL = "/var/tmp"
_MAX_LINKS = 8
_MAX_KEY_BYTES = 8 << 20
"""The limit of cryptsetup for a key file."""


@dataclass(slots=True)
class FetchedState:
    """A desired state without remote content."""

    desired: DesiredState
    problems: list[str] = field(default_factory=list)
    """The files of a cloud-config that were left out, with the reasons."""
    notes: list[str] = field(default_factory=list)


def memory_limit() -> int:
    """Return how much remote content this machine can hold in memory until it is written."""
    with suppress(OSError), open("/proc/meminfo") as meminfo:
        for line in meminfo:
            if line.startswith("MemAvailable:"):
                available_bytes = int(line.split()[1]) * 1024  # as in `MemAvailable: 1234 kB`
                return min(MAX_DOWNLOAD_BYTES, available_bytes * 4 // 5)
    return MAX_DOWNLOAD_BYTES


def too_large(remote: Remote) -> LimitError:
    """Return the error for content that exceeds `remote.max_bytes`."""
    url = redact_url(remote.url)
    mib = max(remote.max_bytes, 0) >> 20
    return LimitError(f"{url} is larger than the {mib} MiB that remain of the config's size limit")


def unpack(remote: Remote, data: bytes) -> bytes:
    """Decompress downloaded data and verify its digest. Raises ConfigError."""
    if remote.compression == "gzip":
        data = _gunzip(remote, data)
    kind, _, expected = remote.digest.partition("-")
    if expected and (actual := hashlib.new(kind, data).hexdigest()) != expected.lower():
        url = redact_url(remote.url)
        raise ConfigError(f"{url} has {kind} {actual}, expected {expected}", "check the file")
    return data


def _gunzip(remote: Remote, data: bytes) -> bytes:
    try:
        return compression.gunzip(data, RemainingLimit(remote.max_bytes, too_large(remote).message))
    except compression.GzipError as error:
        raise ConfigError(f"{redact_url(remote.url)} is {error}") from error


def resolve(
    desired: DesiredState,
    fetch: Fetch,
    machine: MachineView | None = None,
    max_bytes: int = MAX_DOWNLOAD_BYTES,
) -> FetchedState:
    """Fetch all remote content. `file://` URLs are read from `machine`.

    A file of a cloud-config whose content is unavailable is left out, so it stays as it is.

    Raises:
        ConfigError: a file of a first-boot config is unavailable, or `max_bytes` is exceeded.
    """
    desired = replace(
        desired,
        volumes=tuple(_with_keys(volume, fetch) for volume in desired.volumes),
        state_volume=desired.state_volume and _with_keys(desired.state_volume, fetch),
    )
    result = FetchedState(desired)
    remotes = [part for file in desired.files for part in _remote_parts(file)]
    if not remotes:
        return result
    served = [remote for remote in remotes if not remote.url.startswith(LOCAL)]
    contents = _download(served, fetch, max_bytes, all_or_nothing=desired.first_boot_only)
    files: list[File] = []
    for file in desired.files:
        for part in _remote_parts(file):
            if part.url.startswith(LOCAL):
                contents[part] = _read_local(part.url.removeprefix(LOCAL), files, machine)
        try:
            content, *append = (_content(p, file, contents, result.notes) for p in _parts(file))
        except ConfigError as error:
            result.problems.append(f"{file.path} is not written: {error.message}")
        else:
            files.append(replace(file, content=content, append=tuple(append)))
    result.desired = replace(desired, files=tuple(files))
    return result


def _with_keys(volume: Luks, fetch: Fetch) -> Luks:
    """Fetch a volume's key file and advertisements. They are never spooled to a disk."""

    def local(content: bytes | Remote) -> bytes:
        if isinstance(content, bytes):
            return content
        return fetch(replace(content, max_bytes=_MAX_KEY_BYTES))

    tang = tuple(
        replace(server, advertisement=local(server.advertisement)) for server in volume.tang
    )
    return replace(volume, key=None if volume.key is None else local(volume.key), tang=tang)


def _parts(file: File) -> tuple[bytes | Remote, ...]:
    return (file.content, *file.append)


def _remote_parts(file: File) -> list[Remote]:
    return [part for part in _parts(file) if isinstance(part, Remote)]


def _content(
    part: bytes | Remote,
    file: File,
    contents: Mapping[Remote, bytes | ConfigError],
    notes: list[str],
) -> bytes:
    if isinstance(part, bytes):
        return part
    content = contents[part]
    if isinstance(content, bytes):
        return content
    if part.fallback is None:
        raise content
    notes.append(f"{file.path} gets its inline content: {content.message}")
    return part.fallback


def _download(
    remotes: Iterable[Remote], fetch: Fetch, max_bytes: int, *, all_or_nothing: bool
) -> dict[Remote, bytes | ConfigError]:
    """Return the content of each remote, or the error that its download gave.

    There are two passes, so that too much content is refused before it fills the memory. The first
    appends each download to a temporary file, and only measures its decompressed size. The second
    reads them back in the same order, and decompresses and verifies them.
    """
    total = RemainingLimit(
        max_bytes, f"the remote files are larger than {mebibytes(max_bytes)} in total"
    )
    results: dict[Remote, bytes | ConfigError] = {}
    stored: dict[Remote, tuple[int, int]] = {}
    """The two sizes of each download: as it was served, and after decompression."""
    directory = _SPOOL if os.access(_SPOOL, os.W_OK) else None
    try:
        with tempfile.SpooledTemporaryFile(MAX_BYTES // 2, dir=directory) as spool:
            for remote in remotes:
                try:
                    if remote not in stored and remote not in results:
                        stored[remote] = _store(remote, fetch, spool, total.remaining)
                except ConfigError as error:
                    if all_or_nothing or isinstance(error, LimitError):
                        raise
                    results[remote] = error
                # Content that is listed twice is downloaded once, but counts twice.
                _, unpacked_bytes = stored.get(remote, (0, 0))
                total.spend(unpacked_bytes)
            spool.seek(0)
            for remote, (served_bytes, unpacked_bytes) in stored.items():
                results[remote] = unpack(
                    replace(remote, max_bytes=unpacked_bytes), spool.read(served_bytes)
                )
    except OSError as error:
        raise ConfigError(f"cannot store a download: {(error.strerror or '').lower()}") from error
    return results


def _store(remote: Remote, fetch: Fetch, spool: IO[bytes], max_bytes: int) -> tuple[int, int]:
    """Add a download to `spool`. Return its size as served, and its decompressed size."""
    raw = replace(remote, compression="", digest="", max_bytes=max_bytes)
    data = fetch(raw)
    size = len(data)
    if remote.compression == "gzip":
        allowance = RemainingLimit(max_bytes, too_large(raw).message)
        try:
            compression.measure(data, allowance)
        except compression.GzipError as error:
            raise ConfigError(f"{redact_url(remote.url)} is {error}") from error
        size = max_bytes - allowance.remaining
    return spool.write(data), size


def _read_local(path: str, earlier: list[File], machine: MachineView | None) -> bytes | ConfigError:
    """Read a file as it will be after the `earlier` files of the config have been written."""
    written = next((file for file in reversed(earlier) if file.path == path), None)
    parts = [part for part in _parts(written) if isinstance(part, bytes)] if written else []
    if written and not written.keep_existing:
        return b"".join(parts)
    present = _read_on_machine(path, machine)
    return b"".join((present, *parts)) if isinstance(present, bytes) else present


def _read_on_machine(path: str, machine: MachineView | None) -> bytes | ConfigError:
    """Read a regular file, following symbolic links."""
    target = path
    try:
        for _ in range(_MAX_LINKS):
            if machine is None or (node := machine.node(target)) is None:
                return ConfigError(f"{path} does not exist")
            if node.kind == "file":
                return machine.content(target)
            if node.kind != "link":
                break
            link = posixpath.join(posixpath.dirname(target), machine.readlink(target))
            target = posixpath.normpath(link)
    except OSError as error:
        return ConfigError(f"cannot read {path}: {(error.strerror or '').lower()}")
    return ConfigError(f"{path} is not a regular file")
