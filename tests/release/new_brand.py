"""Creates and cuts a brand, with the commands of the first-release tutorial and nothing faked."""

import json
import os
import shutil
import signal
import subprocess
import tomllib
from collections.abc import Collection, Iterator
from contextlib import contextmanager
from pathlib import Path

from tests.plugins.source_tree import copy_source_tree
from tests.release.builds.vendor_brands import remove_vendor_brands

BRAND = ("--brand", "acme")


def run(tree: Path, *argv: str, status: int = 0) -> subprocess.CompletedProcess[str]:
    # Under Pants, PATH starts with the test's own environment, and PYTHONPATH names its sandbox.
    env = {k: v for k, v in os.environ.items() if not k.startswith(("PEX", "PYTHON", "PYTEST"))}
    env |= {"PATH": "/usr/local/bin:/usr/bin:/bin", "GIT_CONFIG_GLOBAL": os.devnull}
    done = subprocess.run(argv, cwd=tree, env=env, input="", capture_output=True, text=True)
    assert done.returncode == status, f"{argv}\n{done.stdout[-5000:]}\n{done.stderr[-5000:]}"
    return done


def add_extension(tree: Path) -> None:
    """Add an extension with a file at an internal path, which is no trace of this brand."""
    brand = tree / "os/brands/acme"
    settings = brand / "brand.toml"
    settings.write_text(settings.read_text().replace("extensions = []", 'extensions = ["tools"]'))
    internal = brand / "extensions/tools/overlay/usr/lib/strake"
    internal.mkdir(parents=True)
    (internal / "tools.conf").write_text("colour=blue\n")


def remove_formats(tree: Path, names: Collection[str]) -> None:
    file = tree / "os/image/formats/formats.toml"
    head, *rows = file.read_text().split("\n[[format]]\n")
    kept = [row for row in rows if tomllib.loads(row)["name"] not in names]
    assert len(kept) == len(rows) - len(names)
    file.write_text("\n[[format]]\n".join([head, *kept]))


@contextmanager
def first_release(
    root: Path, *options: str, without_formats: Collection[str] = ()
) -> Iterator[Path]:
    """Yield a clone with the brand Acme, whose first release is in alpha."""
    copy_source_tree(Path("source-tree"), root)
    remove_vendor_brands(root)
    remove_formats(root, without_formats)
    run(root, "git", "init", "--initial-branch=main")
    run(root, "git", "config", "user.name", "Acme releases")
    run(root, "git", "config", "user.email", "releases@acme.example.org")
    try:
        title = ("--title", "Acme OS")
        domain = ("--domain", "acme.example.org")
        run(root, "./strake", "brand", "new", "acme", *title, *domain, *options)
        add_extension(root)
        run(root, "./strake", "keys", "init", "--generate", *BRAND)
        run(root, "./strake", "keys", "sign", "--all", *BRAND)
        run(root, "./strake", "brand", "secure-boot", "acme")
        run(root, "git", "add", "--all")
        run(root, "git", "commit", "--quiet", "--message", "Add the Acme brand")
        run(root, "./strake", "cut", "alpha", *BRAND)
        yield root
    finally:
        for file in root.glob(".pids/*/pantsd/pid"):
            if Path("/proc", file.read_text().strip()).exists():
                os.kill(int(file.read_text()), signal.SIGTERM)
        shutil.rmtree(root, ignore_errors=True)


def releases(tree: Path, channel: str) -> list[str]:
    channels = json.loads(run(tree, "./strake", "channels", "--json", *BRAND).stdout)["channels"]
    return [release["version"] for release in channels[channel]["releases"]]


def assert_published_as_acme(tree: Path, *more_endings: str, flavor: str = "") -> None:
    (version,) = releases(tree, "alpha")
    run(tree, "./strake", "verify", *BRAND)
    published = [file.name for file in (tree / "dist/repository-acme/targets").rglob("*")]
    parts = ("-cockpit.raw", "-tools.raw", "-toolbox.tar")
    images = (".raw.zst", ".efi", ".iso", ".qcow2", ".spdx.json", *more_endings)
    for end in (*parts, *(f"{flavor}{end}" for end in images)):
        assert any(name.endswith(f"acme_{version}{end}") for name in published), end
    assert [name for name in published if "strake" in name] == [], published
