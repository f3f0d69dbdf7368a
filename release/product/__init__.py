"""A product in a repository of its own, which holds nothing but what is its vendor's.

`strake.toml` names the base by its version and commit. The build reads a whole tree, so one is
laid out in the cache: the base, with the product as one of its brands.

settings   strake.toml
bases      where a base comes from: git, or a package
history    the product's commits as commits of the whole tree, and back
layout     the whole tree's files: laid out before a command, taken back after it
new        what a product's repository begins with
"""

from release.product.bases import Bases
from release.product.errors import ProductError
from release.product.layout import Layout
from release.product.new import begin
from release.product.settings import Base, Settings, load, renew

__all__ = [
    "Base",
    "Bases",
    "Layout",
    "ProductError",
    "Settings",
    "begin",
    "load",
    "renew",
]
