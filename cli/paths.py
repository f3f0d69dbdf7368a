"""Path resolution relative to the caller's directory, and detection of products.

The launcher script changes to the root of the source tree, and saves the caller's working directory
in STRAKE_CALLER_DIR.

A *product* is a brand in a git repository of its own. Its commands run in an *assembled tree*: a
copy of Strake's sources in the cache, with the product's files in os/brands/BRAND.
"""

from __future__ import annotations

import os
import shlex
from pathlib import Path
from typing import Any

import click

from tools.workspace import repo_root

PRODUCT_FILE = "strake.toml"
ASSEMBLED_FOR_ENV = "STRAKE_LAID_OUT_FOR"
"""The environment variable with the product's repository, set inside its assembled tree."""


class CallerPath(click.Path):
    """A click path type that resolves relative paths against the caller's working directory."""

    def __init__(self, **options: Any) -> None:
        super().__init__(path_type=Path, **options)

    def convert(
        self, value: Any, param: click.Parameter | None, context: click.Context | None
    ) -> Any:
        """Return the absolute path.

        Raises click.BadParameter if it is empty or of the wrong type.
        """
        if not os.fspath(value):
            self.fail("the path is empty", param, context)
        return super().convert(resolve_from_caller(Path(value)), param, context)


def resolve_from_caller(path: Path) -> Path:
    """Resolve a path against the caller's working directory."""
    return Path(os.environ.get("STRAKE_CALLER_DIR", ".")).absolute() / path


def calling_product() -> Path | None:
    """Return the product whose launcher was run or that contains the caller's directory."""
    if given := os.environ.get("STRAKE_PRODUCT"):
        return Path(given)
    here = resolve_from_caller(Path())
    return next((path for path in (here, *here.parents) if (path / PRODUCT_FILE).is_file()), None)


def assembled_product() -> Path | None:
    """Return the product that this source tree was assembled for, or None in a clone."""
    given = os.environ.get(ASSEMBLED_FOR_ENV)
    return Path(given) if given else None


def with_product_paths(text: str) -> str:
    """Rewrite paths in a message to refer to the product's files, not their cached copies."""
    product = assembled_product()
    if product is None:
        return text
    brand = f"os/brands/{os.environ['STRAKE_BRAND']}"
    text = text.replace("./pants", shlex.quote(str(repo_root() / "pants")))
    return text.replace(str(repo_root() / brand), str(product)).replace(f"{brand}/", "")
