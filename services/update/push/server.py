"""Run the functions that the host calls. This file is sent as a whole, and imports nothing of ours.

The host is the developer's computer, which runs `./strake push`. Each message is a line of JSON.
The host begins with a call, and the machine ends with its outcome:

    host      {"call": "MODULE:FUNCTION", "arguments": {...}}
    machine   {"read": NAME, "offset": N, "size": N}    any number of times
    host      {"size": N} and N bytes, or {"size": null} if it has nothing of that name
    machine   {"result": VALUE} or {"error": MESSAGE, "hint": HINT}

A called function gets `Host.read` as its first argument, to request data from the host. Modules are
requested in the same way, by a name such as `services/update/push/image.py`.
"""

from __future__ import annotations

import importlib
import json
import os
import sys
from collections.abc import Callable, Iterator
from importlib.machinery import ModuleSpec
from types import ModuleType
from typing import Any, BinaryIO

READY = b"ready for a push\n"
"""Tells the host that messages can begin. Anything before it was printed by the login shell."""
Read = Callable[[str], Iterator[bytes]]
"""Yields what the host has under a name, in chunks. Raises FileNotFoundError."""

_WHEELS = "/usr/lib/strake/python"
_CHUNK = 8 << 20


class Host:
    """The other end of the connection. It is also the importer of the package `services`."""

    def __init__(self, incoming: BinaryIO, outgoing: BinaryIO) -> None:
        self._incoming = incoming
        self._outgoing = outgoing

    def send(self, message: dict[str, Any]) -> None:
        self._outgoing.write(json.dumps(message).encode() + b"\n")
        self._outgoing.flush()

    def read(self, name: str) -> Iterator[bytes]:
        """Yield what the host has under `name`. A chunk of less than the full size is the last."""
        offset = 0
        size = _CHUNK
        while size == _CHUNK:
            self.send({"read": name, "offset": offset, "size": _CHUNK})
            size = json.loads(self._incoming.readline())["size"]
            if size is None:
                raise FileNotFoundError(name)
            data = self._incoming.read(size)
            if len(data) != size:
                raise EOFError(f"the connection ended within {name}")
            offset += size
            yield data

    def find_spec(self, name: str, *_: object) -> ModuleSpec | None:
        """Fetch the source of a module of `services` from the host, for Python's import system."""
        if name.partition(".")[0] != "services":
            return None
        stem = name.replace(".", "/")
        for file in (f"{stem}.py", f"{stem}/__init__.py"):
            try:
                source = b"".join(self.read(file))
            except FileNotFoundError:
                continue
            loader: Any = self
            is_package = file.endswith("/__init__.py")
            return ModuleSpec(name, loader, origin=file, loader_state=source, is_package=is_package)
        raise ModuleNotFoundError(f"the work tree has no module {name}", name=name)

    def create_module(self, _: ModuleSpec) -> None:
        return None

    def exec_module(self, module: ModuleType) -> None:
        spec: Any = module.__spec__
        module.__file__ = spec.origin
        exec(compile(spec.loader_state, spec.origin, "exec", dont_inherit=True), vars(module))

    def serve(self) -> None:
        """Answer calls until the host closes the connection."""
        for line in self._incoming:
            request = json.loads(line)
            module, function = request["call"].split(":")
            try:
                called = getattr(importlib.import_module(module), function)
                outcome = {"result": called(self.read, **request["arguments"])}
            except Exception as error:  # noqa: BLE001  The host reports it.
                outcome = _failure(error)
            self.send(outcome)


def _failure(error: Exception) -> dict[str, Any]:
    """Return the message for an exception. A StrakeError is recognized by its attributes."""
    if hasattr(error, "message") and hasattr(error, "hint"):
        return {"error": error.message, "hint": error.hint}
    return {"error": f"{type(error).__name__}: {error}", "hint": ""}


def main() -> None:
    """Serve the host on the standard input and output.

    The messages move to duplicates of the two descriptors. Any other code or program then reads
    /dev/null and prints to standard error, and so cannot disturb the messages.
    """
    incoming = os.fdopen(os.dup(0), "rb")
    outgoing = os.fdopen(os.dup(1), "wb")
    os.dup2(os.open(os.devnull, os.O_RDONLY), 0)
    os.dup2(2, 1)
    os.umask(0o022)
    host = Host(incoming, outgoing)
    sys.meta_path.insert(0, host)
    sys.path.append(_WHEELS)
    outgoing.write(b"\n" + READY)
    outgoing.flush()
    host.serve()


if __name__ == "__main__":
    main()
