"""A standalone filter that compiles Python sources to `.pyc` files exactly as the image build does.

It runs under a release's own interpreter in isolated mode, so it imports only the standard library.
Input and output are records with a 4-byte length prefix. Each source is two input records, its path
and its contents. A source that fails to compile yields an empty output record.
"""

import marshal
import sys
from importlib.util import MAGIC_NUMBER, source_hash

LENGTH = 4
_HASH_BASED = (1).to_bytes(4, "little")
"""The flags of a .pyc file that has the hash of its source, but is not checked (PEP 552)."""


def record(data: bytes) -> bytes:
    """Prefix `data` with its length."""
    return len(data).to_bytes(LENGTH, "little") + data


def _next() -> bytes:
    return sys.stdin.buffer.read(int.from_bytes(sys.stdin.buffer.read(LENGTH), "little"))


def _compiled(path: bytes, source: bytes) -> bytes:
    try:
        code = compile(source, path.decode(), "exec", dont_inherit=True, optimize=0)
    except (SyntaxError, ValueError, RecursionError, MemoryError):
        return b""
    return MAGIC_NUMBER + _HASH_BASED + source_hash(source) + marshal.dumps(code)


if __name__ == "__main__":
    while name := _next():
        sys.stdout.buffer.write(record(_compiled(name, _next())))
