"""What `./strake config check` knows about a brand's image, without building it.

The inventory of the default image is generated and committed. A brand adds its overlay and kernel
fragments, which are read directly, and an inventory of its own if it has packages.
"""

from __future__ import annotations

from pathlib import Path

import click

from cli.completers import brand_names
from services.config.predict import scan
from services.config.predict.inventory import Inventory
from services.lib import files, textfile
from tools.brand import BrandError
from tools.image import cmdline
from tools.workspace import repo_root

DEFAULT = "os/inventory/inventory.json"
_DEFAULT_BRAND = "strake"


def load(brand: str) -> Inventory:
    """Return the inventory of a brand's image. Raises BrandError or ConfigError."""
    directory = _directory(brand)
    inventory = _read(repo_root() / DEFAULT)
    if (directory / "inventory.json").exists():
        inventory.update(_read(directory / "inventory.json"))
    elif (directory / "packages.lock").exists():
        command = f"./strake config inventory --brand {brand}"
        click.echo(f"note: the packages of {brand} are unknown until you run `{command}`", err=True)
    scan.add_overlay(inventory, directory / "overlay")
    for fragments in (repo_root() / "os/kernel/fragments", directory / "kernel.d"):
        for fragment in sorted(fragments.glob("*.config")):
            scan.add_file_systems(inventory, textfile.read(fragment))
    return inventory


def kernel_arguments() -> str:
    """Return the kernel arguments that are the same in every release."""
    path = repo_root() / "os/image/cmdline.toml"
    arguments = cmdline.parse(textfile.read(path), path.name)
    return " ".join(argument for argument in arguments if "{" not in argument)


def tree_target(brand: str) -> str:
    """Return the target that builds a brand's root.tar. Raises BrandError."""
    name = _directory(brand).name
    return "os/rootfs:tree" if name == _DEFAULT_BRAND else f"os/brands/{name}:tree"


def regenerate(brand: str, root_tar: Path) -> tuple[Path, bool]:
    """Write the inventory of a built tree. Return its path, and whether it has changed."""
    inventory, path = scan.scan(root_tar), repo_root() / DEFAULT
    if brand != _DEFAULT_BRAND:
        inventory, path = inventory.without(_read(path)), _directory(brand) / "inventory.json"
    data = inventory.dumps().encode()
    changed = not path.exists() or path.read_bytes() != data
    if changed:
        files.write(path, data)
    return path, changed


def _directory(brand: str) -> Path:
    names = brand_names(repo_root())
    if brand not in (*names, _DEFAULT_BRAND):
        raise BrandError(f"there is no brand {brand}", f"the brands are: {', '.join(names)}")
    return repo_root() / "os/brands" / brand


def _read(path: Path) -> Inventory:
    return Inventory.loads(textfile.read(path), str(path))
