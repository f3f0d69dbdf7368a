"""containerd's service Content, through which the daemon reads and writes blobs of OCI layouts."""

from __future__ import annotations

import asyncio
import hashlib
import os
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import BinaryIO

from services.lib.buildkit.layout import blob_path
from services.lib.buildkit.session import header, method, writing
from services.lib.buildkit_api.session_pb2 import (
    BlobInfo,
    Name,
    ReadRequest,
    ReadResponse,
    WriteRequest,
    WriteResponse,
)
from services.lib.transport.errors import GrpcError, Status
from services.lib.transport.methods import Kind, Method
from services.lib.transport.stream_calls import StreamCall

_SERVICE = "/containerd.services.content.v1.Content"
_CHUNK = 1 << 20


@dataclass(frozen=True, slots=True)
class Store:
    """A layout that the daemon may read, and perhaps write."""

    directory: Path
    writable: bool = False


def methods(stores: Mapping[str, Store]) -> list[Method]:
    """Return the service for stores, by the IDs under which the daemon asks for them."""

    def store_of(call: StreamCall) -> Store:
        name = "".join(header(call, "buildkit-attachable-store-id"))
        if name not in stores:
            raise GrpcError(Status.NOT_FOUND, f"unknown store {name}")
        return stores[name]

    def blob(call: StreamCall, digest: str) -> Path:
        if not (path := blob_path(store_of(call).directory, digest)).is_file():
            raise GrpcError(Status.NOT_FOUND, f"{path}: not found")
        return path

    async def info(request: Name, call: StreamCall) -> bytes:
        size = blob(call, request.name).stat().st_size
        return BlobInfo(info=BlobInfo.Info(digest=request.name, size=size)).SerializeToString()

    async def read(request: ReadRequest, call: StreamCall) -> None:
        with blob(call, request.digest).open("rb", buffering=0) as file:
            offset = file.seek(max(0, request.offset))
            end = offset + request.size if request.size > 0 else os.fstat(file.fileno()).st_size
            while offset < end and (data := file.read(min(_CHUNK, end - offset))):
                await call.send(ReadResponse(offset=offset, data=data).SerializeToString())
                offset += len(data)

    async def write(call: StreamCall) -> None:
        store = store_of(call)
        if not store.writable:
            raise GrpcError(Status.PERMISSION_DENIED, "the store is read-only")
        (store.directory / "blobs/sha256").mkdir(parents=True, exist_ok=True)
        partial = store.directory / f".ingest-{os.urandom(8).hex()}"
        try:
            with writing(store.directory), partial.open("xb") as file:
                await _ingest(call, store.directory, file)
        finally:
            partial.unlink(missing_ok=True)

    return [
        method(f"{_SERVICE}/Info", Kind.UNARY, Name.FromString, info),
        method(f"{_SERVICE}/Read", Kind.SERVER_STREAM, ReadRequest.FromString, read),
        method(f"{_SERVICE}/Write", Kind.BIDI, WriteRequest.FromString, write),
    ]


async def _ingest(call: StreamCall, directory: Path, file: BinaryIO) -> None:
    """Write one blob. It gets its name only when it is complete, verified and durable."""
    hashed = hashlib.sha256()
    total = 0
    expected = ""
    async for request in call:
        total = request.total or total
        expected = request.expected or expected
        if request.expected and blob_path(directory, expected).is_file():
            raise GrpcError(Status.ALREADY_EXISTS, f"content {expected}: already exists")
        if request.action != WriteRequest.STAT:
            if request.offset == 0:  # The daemon may start again.
                hashed = hashlib.sha256()
                file.seek(0)
                file.truncate(0)
            if request.offset != file.tell():
                raise GrpcError(Status.OUT_OF_RANGE, f"write at {request.offset}, not at the end")
            file.write(request.data)
            hashed.update(request.data)
        response = WriteResponse(action=request.action, offset=file.tell(), total=total)
        if request.action == WriteRequest.COMMIT:
            response.digest = f"sha256:{hashed.hexdigest()}"
            _check_blob(response, expected)
            await _commit(file, blob_path(directory, response.digest))
            await call.send(response.SerializeToString())
            return
        await call.send(response.SerializeToString())


def _check_blob(written: WriteResponse, expected: str) -> None:
    # An empty digest or a total of 0 means that the daemon did not announce one.
    if expected not in ("", written.digest) or written.total not in (0, written.offset):
        raise GrpcError(Status.FAILED_PRECONDITION, f"content {expected} is damaged")


async def _commit(file: BinaryIO, path: Path) -> None:
    file.flush()
    await asyncio.to_thread(os.fsync, file.fileno())
    Path(file.name).replace(path)
