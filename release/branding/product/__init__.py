"""Products: a vendor's brand in its own git repository, without a copy of the Strake sources.

The Strake sources that a product builds on are its base. `strake.toml` pins the base by version and
commit. The build needs a full source tree, so commands run in a merged tree in the cache: a
checkout of the base, with the product's files in `os/brands/NAME`.

The parts, from top to bottom:

    upgrade_notes  what a product must know about a newer base
    layout         updates the merged tree before a command, and syncs changes back
    new            creates a product repository
    bases          fetches a base from a git repository or from a Python package
    history        translates commits between the product and the merged tree
    settings       reads and writes strake.toml
    errors         ProductError
"""

from release.branding.product.bases import BaseCache
from release.branding.product.errors import ProductError
from release.branding.product.layout import MergedTree
from release.branding.product.new import create_product
from release.branding.product.settings import Base, Settings, load, set_base

__all__ = [
    "Base",
    "BaseCache",
    "MergedTree",
    "ProductError",
    "Settings",
    "create_product",
    "load",
    "set_base",
]
