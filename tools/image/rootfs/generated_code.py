"""The compiled methods of dataclasses, for `services.lib.runtime.launcher`.

`dataclass` compiles methods such as `__init__` whenever a class is defined, which slows down every
start. `generated_probe` imports the services in another process and reports the source of those
methods. This module compiles each source into a file, which the launcher then loads instead.

Like `bytecode`, this module must run on the same Python version as the image.
"""

from __future__ import annotations

import json
import marshal
import sys
from collections.abc import Mapping
from pathlib import Path
from tempfile import TemporaryDirectory

from services.lib.proc import run
from services.lib.runtime import launcher
from tools.image.rootfs import generated_probe
from tools.image.tree.nodes import Node, directory, file


def nodes(tree: Mapping[str, Node], packages: str) -> list[Node]:
    """Return the generated code of the services in the directory `packages` of `tree`.

    Raises:
        ProgramError: the import of a module failed, and not for lack of a library.
    """
    files = {
        path.removeprefix(f"{packages}/"): node.blob
        for path, node in sorted(tree.items())
        if node.blob and path.startswith(f"{packages}/")
    }
    modules = [
        path.removesuffix(".py").removesuffix("/__init__").replace("/", ".")
        for path in files
        if path.startswith("services/") and path.endswith(".py")
    ]
    if launcher.__name__ not in modules:
        return []
    with TemporaryDirectory() as scratch:
        for path, blob in files.items():
            Path(scratch, path).parent.mkdir(parents=True, exist_ok=True)
            Path(scratch, path).write_bytes(blob.read())
        probe = run([sys.executable, "-IB", generated_probe.__file__, scratch, *modules])
    generated = [directory(f"{packages}/{launcher.GENERATED}", "services")]
    for source in json.loads(probe.text):
        data = marshal.dumps(launcher.compile_generated(source))
        generated.append(file(f"{packages}/{launcher.generated_path(source)}", data, "services"))
    return generated
