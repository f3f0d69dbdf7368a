"""Files and directories that the user names."""

from __future__ import annotations

import os
import shlex
from pathlib import Path
from typing import Any

import click

from tools.workspace import repo_root

PRODUCT_FILE = "strake.toml"
LAID_OUT = "STRAKE_LAID_OUT_FOR"
"""Names a product's repository to the commands that run in the tree that was laid out for it."""


class Place(click.Path):
    """A path as the user meant it: `./strake` runs elsewhere, and looks there in vain."""

    def __init__(self, **options: Any) -> None:
        super().__init__(path_type=Path, **options)

    def convert(
        self, value: Any, param: click.Parameter | None, context: click.Context | None
    ) -> Any:
        """The absolute path. Raises click.BadParameter when it is of the wrong kind."""
        if not os.fspath(value):
            self.fail("it is empty", param, context)
        return super().convert(from_caller(Path(value)), param, context)


def from_caller(path: Path) -> Path:
    """A path as the user meant it, whose shell is somewhere else."""
    return Path(os.environ.get("STRAKE_CALLER_DIR", ".")).absolute() / path


def calling_product() -> Path | None:
    """The repository of the product whose `./strake` was called, or in which the user is."""
    if given := os.environ.get("STRAKE_PRODUCT"):
        return Path(given)
    here = from_caller(Path())
    return next((each for each in (here, *here.parents) if (each / PRODUCT_FILE).is_file()), None)


def laid_out_for() -> Path | None:
    """The repository of the product that this tree was laid out for; None in a clone."""
    given = os.environ.get(LAID_OUT)
    return Path(given) if given else None


def in_users_terms(text: str) -> str:
    """A message that names the files of a product, and not their copies in this tree."""
    product = laid_out_for()
    if product is None:
        return text
    brand = f"os/brands/{os.environ['STRAKE_BRAND']}"
    text = text.replace("./pants", shlex.quote(str(repo_root() / "pants")))
    return text.replace(str(repo_root() / brand), str(product)).replace(f"{brand}/", "")
