"""The gRPC methods of the Remote Execution API, and its SHA-256 digests."""

import hashlib
from pathlib import Path

from services.lib import files
from tools.remote import reapi_pb2 as pb

_API = "/build.bazel.remote.execution.v2"

GET_CAPABILITIES = f"{_API}.Capabilities/GetCapabilities"
GET_ACTION_RESULT = f"{_API}.ActionCache/GetActionResult"
FIND_MISSING_BLOBS = f"{_API}.ContentAddressableStorage/FindMissingBlobs"
BATCH_UPDATE_BLOBS = f"{_API}.ContentAddressableStorage/BatchUpdateBlobs"
BATCH_READ_BLOBS = f"{_API}.ContentAddressableStorage/BatchReadBlobs"
EXECUTE = f"{_API}.Execution/Execute"
WAIT_EXECUTION = f"{_API}.Execution/WaitExecution"
READ = "/google.bytestream.ByteStream/Read"
WRITE = "/google.bytestream.ByteStream/Write"

CHUNK = 1 << 20
"""The most blob data in one message. gRPC's default limit for a message is 4 MiB."""

Key = tuple[str, int]
"""A digest in hashable form: its hash and its size."""


def key(digest: pb.Digest) -> Key:
    """Return the hashable form of a digest."""
    return digest.hash, digest.size_bytes


def digest_of(content: bytes | Path) -> pb.Digest:
    """Return the digest of some bytes, or of a file."""
    if isinstance(content, Path):
        return pb.Digest(hash=files.sha256(content), size_bytes=content.stat().st_size)
    return pb.Digest(hash=hashlib.sha256(content).hexdigest(), size_bytes=len(content))
