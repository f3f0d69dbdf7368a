"""Generate C with mypyc: `python emit.py TARGET GROUP FILE...`. mypyc must be importable.

The working directory must be the source root. All output is written below TARGET. The script prints
one line of JSON with `library` (its name), `sources`, `include` (directories), and `shims`, which
maps each module to the C file with its entry point.
"""

from __future__ import annotations

import contextlib
import gc
import json
import sys
from importlib import import_module
from pathlib import Path

CONFIG = """\
[mypy]
explicit_package_bases = True
namespace_packages = True
follow_imports = silent
ignore_missing_imports = True
disable_error_code = attr-defined
"""
"""A lenient mypy config, because the types are checked strictly elsewhere.

Generated protobuf modules may be missing here. Their attributes are then looked up at run time.
"""


def main(target: Path, group: str, files: list[str]) -> None:
    """Generate the C sources for `files` and print their paths as JSON."""
    gc.disable()  # Nearly all objects live until the end.
    config = target / "mypy.ini"
    config.write_text(CONFIG)
    options = ["--config-file", str(config), "--cache-dir", str(target / "cache")]
    # mypyc prints notes to standard output, which is reserved for the JSON.
    with contextlib.redirect_stdout(sys.stderr):
        extensions = import_module("mypyc.build").mypycify(
            [*options, *files],
            multi_file=True,
            target_dir=str(target),
            group_name=group,
        )
    # Sort the shared library first. The other extensions are the modules' shims.
    shared, *shims = sorted(extensions, key=lambda extension: extension.name != f"{group}__mypyc")
    print(
        json.dumps(
            {
                "library": shared.name,
                "sources": shared.sources,
                "include": shared.include_dirs,
                "shims": {shim.name: shim.sources[0] for shim in shims},
            }
        )
    )


if __name__ == "__main__":
    main(Path(sys.argv[1]), sys.argv[2], sys.argv[3:])
