"""The user's git repository, as the release commands use it."""

import datetime
from pathlib import Path

import click

from cli.paths import assembled_product
from release.branding.product import MergedTree
from release.source_tree.git import WorkTree
from release.workflows.hotfix.checkout import Checkout
from tools.brand import Brand
from tools.workspace import cache_dir


def open_checkout(root: Path, brand: str) -> Checkout:
    """Return the checkout for the source tree in `root`.

    A product is a vendor's brand in a git repository of its own. Its commands run in a *merged
    tree* in the cache, which combines the product with the Strake sources. If `root` is such a
    tree, the checkout also knows the product's repository.
    """
    product = assembled_product()
    return Checkout(WorkTree(root), brand, MergedTree.of(product, cache_dir()) if product else None)


def warn_if_unsupported(brand: Brand, channel: str, now: datetime.datetime) -> None:
    """Warn if the channel's support has ended. A late fix may still be published."""
    if (end := brand.support_end(channel)) and end <= now.date():
        click.echo(
            f"warning: {channel} has had no support since {end}, and its machines say so; "
            "to extend it, change support_end in brand.toml and cut a release",
            err=True,
        )
