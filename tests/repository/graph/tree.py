"""A small test repository with the Pants plugin, three steps and a fake step driver.

The driver only records its inputs. It downloads no packages and does not enter a sandbox.
"""

import json
import os
import shutil
from dataclasses import dataclass
from pathlib import Path
from textwrap import dedent
from typing import Any

from services.lib.proc import Completed, run

COPIED = ("pants", "pants.toml", "build-support", "3rdparty", "pants-plugins")

# `made` is random, so two equal values mean that the second one came from a cache.
DRIVER = """\
import json, os, secrets, sys
from pathlib import Path
from tools import helper

spec = json.loads(Path(sys.argv[sys.argv.index("--spec") + 1]).read_text())
if spec["params"].get("fail"):
    sys.exit("error: the disk is full\\nhint: make room")
roots = ("in", "packages", "src")
files = sorted(str(path) for r in roots for path in Path(r).rglob("*") if path.is_file())
record = {"spec": spec, "files": files, "env": dict(os.environ), "made": secrets.token_hex()}
Path("out/record.json").write_text(json.dumps(record))
Path("out/not-declared").write_text("left behind")
"""

LOCK = {
    "epoch": 17,
    "packages": [
        {"name": "b", "sha256": "0b", "sets": ["tools", "debs"]},
        {"name": "a", "sha256": "0a", "sets": ["tools"]},
        {"name": "z", "sha256": "0c", "sets": ["other"]},
    ],
}

FILES = {
    # A user's global gitignore must not affect the build.
    ".config/git/ignore": "conf.toml\ndeep\n*.svg\n",
    "tools/BUILD": "python_sources()",
    "tools/helper.py": "",
    "tools/program.py": "from tools import part",
    "tools/part.py": "",
    "tools/sandbox/BUILD": "python_sources()",
    "tools/sandbox/step.py": DRIVER,
    "service/BUILD": "python_sources()",
    "service/main.py": "import service.lib",
    "service/lib.py": "",
    "brand/BUILD": """
        optional_files(name="brand", sources=["*.toml", "overlay/**"])
        file(name="logo", source="logo.svg")
        """,
    "brand/brand.toml": "name = 'x'",
    "brand/excluded.toml": "",
    "brand/logo.svg": "<svg/>",
    "demo/lock.json": json.dumps(LOCK),
    "demo/fragments/a": "A",
    "demo/fragments/deep/b": "B",
    "demo/conf.toml": "",
    "demo/BUILD": """
        debian_packages(name="tools", lock="lock.json", set="tools")
        debian_packages(name="debs", lock="lock.json", set="debs")
        strake_step(
            name="first",
            program="tools.program",
            tools=":tools",
            debs=[":debs"],
            sources=["fragments/**", "conf.toml"],
            params={"list": [1, {"x": None}]},
            outputs=["record.json"],
        )
        strake_step(
            name="second",
            program="tools.program",
            tools=":tools",
            dependencies=[":first", "brand", "brand:logo"],
            exclude_inputs=["brand/excluded.toml"],
            payload=["service/main.py"],
            outputs=["record.json"],
        )
        strake_step(
            name="bad",
            program="tools.program",
            tools=":tools",
            params={"fail": True},
            outputs=["record.json"],
        )
        """,
}


@dataclass(frozen=True, slots=True)
class Tree:
    """A test repository with its own Pants stores."""

    root: Path

    def pants(self, *args: str, store: str = "store", check: bool = True) -> Completed:
        """Run ./pants without pantsd, using a separate local store with the given name."""
        env = {name: os.environ[name] for name in ("HOME", "XDG_CACHE_HOME") if name in os.environ}
        env["PANTS_LOCAL_STORE_DIR"] = str(self.root / ".stores" / store)
        env["STRAKE_DEBIAN_SNAPSHOT"] = "off"
        env["XDG_CONFIG_HOME"] = str(self.root / ".config")
        command: list[str | Path] = [
            self.root / "pants",
            "--no-pantsd",
            "--no-dynamic-ui",
            "--no-colors",
            *args,
        ]
        return run(command, cwd=self.root, env=env, check=check)

    def record(self, step: str) -> dict[str, Any]:
        """Return what the fake driver recorded for a packaged step."""
        path = self.root / "dist" / "demo" / step / "record.json"
        record = json.loads(path.read_text())
        assert isinstance(record, dict)
        return record

    def write(self, path: str, text: str) -> None:
        """Write dedented text to a file in the repository."""
        target = self.root / path
        target.parent.mkdir(parents=True, exist_ok=True)
        target.write_text(dedent(text))


def create_repository(root: Path) -> Tree:
    """Create the test repository in an empty directory, copying the build setup from this one."""
    for name in COPIED:
        source = Path.cwd() / name
        if source.is_dir():
            shutil.copytree(source, root / name, ignore=shutil.ignore_patterns("BUILD"))
        else:
            shutil.copy(source, root / name)
    tree = Tree(root)
    for path, text in FILES.items():
        tree.write(path, text)
    return tree
