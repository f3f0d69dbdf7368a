"""Locations of the repository root, the user's cache, and the store inside the cache.

The store is also a Pants named cache, so steps run by Pants and by `./strake` share packages, tools
trees and locks. Everything in it can be recreated, so it can be deleted while no build is running.
"""

from __future__ import annotations

import os
from collections.abc import Mapping
from pathlib import Path

from services.lib.errors import StrakeError

NAMED_CACHE = "strake"


class WorkspaceError(StrakeError):
    """The repository or the cache directory cannot be located."""


def repo_root() -> Path:
    """Return the nearest directory above this file that contains `pants.toml`.

    Raises:
        WorkspaceError: this module is not inside a repository.
    """
    for parent in Path(__file__).resolve().parents:
        if (parent / "pants.toml").is_file():
            return parent
    raise WorkspaceError(
        f"no pants.toml above {Path(__file__).resolve()}",
        "run ./strake from a clone of the repository",
    )


def cache_dir(env: Mapping[str, str] = os.environ) -> Path:
    """Return `$XDG_CACHE_HOME/strake` or `~/.cache/strake` (XDG Base Directory specification).

    Raises:
        WorkspaceError: neither XDG_CACHE_HOME nor HOME is an absolute path.
    """
    base = env.get("XDG_CACHE_HOME", "")
    if base.startswith("/"):
        return Path(base) / "strake"
    home = env.get("HOME", "")
    if home.startswith("/"):
        return Path(home) / ".cache" / "strake"
    raise WorkspaceError(
        "cannot locate the cache: neither XDG_CACHE_HOME nor HOME is an absolute path",
        "set HOME, or XDG_CACHE_HOME to a directory with 20 GB free",
    )


def store_dir(env: Mapping[str, str] = os.environ) -> Path:
    """Return the store shared with Pants, which holds packages, tools trees and mirror settings."""
    return cache_dir(env) / "named" / NAMED_CACHE
