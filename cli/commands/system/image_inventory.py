"""What `./strake config check` knows about a brand's image, without building it.

The inventory of the default image is generated from a build, and committed. The others are built on
it, and each stores only what it adds:

- The metal flavor adds os/inventory/metal.json.
- A brand with packages of its own adds inventory.json in its directory.
- A brand's overlay and kernel config fragments need no build, so they are read directly.
"""

from fnmatch import fnmatchcase
from pathlib import Path

import click

from cli.options.completers import brand_names
from services.config import addresses, ctl
from services.config.desired import Context
from services.config.predict import scan
from services.config.predict.inventory import Inventory
from services.lib import files
from services.lib.release import flavors
from services.lib.release.extension_names import STANDARD
from services.lib.text import textfile
from tools import optional_parts
from tools.brand import Brand, BrandError, load_brand, removed_packages
from tools.image.boot import cmdline
from tools.workspace import repo_root

DEFAULT = "os/inventory/inventory.json"
_METAL = "os/inventory/metal.json"
_DEFAULT_BRAND = "strake"


def check(config: bytes, brand: str, flavor: str, files_dir: Path | None = None) -> ctl.CheckResult:
    """Check a config against a brand's image. Raises BrandError or ConfigError."""
    # No machine exists yet, so variables such as $private_ipv4 have no values.
    context = Context(addresses=addresses.UNSUBSTITUTED, cmdline=kernel_arguments(flavor, brand))
    result = ctl.check(config, load(brand, flavor), context, files_dir)
    directory = _directory(brand)
    has_packages = (directory / "packages.lock").exists()
    if result.findings and has_packages and not (directory / "inventory.json").exists():
        command = f"./strake config inventory --brand {brand}"
        click.echo(f"note: the packages of {brand} are unknown until you run `{command}`", err=True)
    return result


def load(brand: str, flavor: str = flavors.LEAN) -> Inventory:
    """Return the inventory of a brand's image. Raises BrandError or ConfigError."""
    directory = _directory(brand)
    inventory = _read(repo_root() / DEFAULT)
    if flavor == flavors.METAL:
        inventory.update(_read(repo_root() / _METAL))
    selected = None if brand == _DEFAULT_BRAND else load_brand(directory)
    if selected:
        _leave_out(inventory, selected)
    if (directory / "inventory.json").exists():
        inventory.update(_read(directory / "inventory.json"))
    scan.add_overlay(inventory, directory / "overlay")
    extensions = sorted(path.parent.name for path in directory.glob("extensions/*/overlay"))
    if selected:
        # In this list, `-docker` means that the brand removes the standard extension docker.
        extensions += (f"-{name}" for name in selected.removed.parts if name in STANDARD)
    if extensions:
        scan.add_extensions(inventory, extensions)
    if flavor == flavors.LEAN:  # The metal flavor has Debian's kernel.
        _add_kernel_fragments(inventory, repo_root() / "os/kernel/fragments")
        _add_kernel_fragments(inventory, directory / "kernel.d")
    return inventory


def _add_kernel_fragments(inventory: Inventory, directory: Path) -> None:
    for fragment in sorted(directory.glob("*.config")):
        scan.add_kernel_features(inventory, textfile.read(fragment))


def _leave_out(inventory: Inventory, brand: Brand) -> None:
    """Delete the files of the packages and parts that a brand removes from `inventory`."""
    patterns = optional_parts.files(removed_packages(brand), brand.removed.parts)
    for path in list(inventory.nodes):
        if any(fnmatchcase(path, f"/{pattern}") for pattern in patterns):
            del inventory.nodes[path]
            inventory.targets.pop(path, None)
            inventory.contents.pop(path, None)


def kernel_arguments(flavor: str = flavors.LEAN, brand: str = _DEFAULT_BRAND) -> str:
    """Return the kernel arguments that are the same in every release."""
    names = ["os/image/cmdline.toml"]
    if flavor == flavors.METAL:
        names.append("os/metal/arguments.toml")
    arguments = (
        a for name in names for a in cmdline.parse(textfile.read(repo_root() / name), name)
    )
    own = () if brand == _DEFAULT_BRAND else load_brand(_directory(brand)).kernel_arguments
    # An argument with a {placeholder} gets its value from each build, so it is left out.
    return " ".join(argument for argument in (*arguments, *own) if "{" not in argument)


def tree_target(brand: str) -> str:
    """Return the target that builds a brand's root.tar. Raises BrandError."""
    name = _directory(brand).name
    return "os/rootfs:tree" if name == _DEFAULT_BRAND else f"os/brands/{name}:tree"


def regenerate_metal(root_tar: Path) -> tuple[Path, bool]:
    """Write what the metal flavor adds to the inventory. Return the same as `regenerate`."""
    inventory = scan.scan(root_tar)
    scan.add_modules(inventory, root_tar)
    return _write(inventory.without(_read(repo_root() / DEFAULT)), repo_root() / _METAL)


def regenerate(brand: str, root_tar: Path) -> tuple[Path, bool]:
    """Write the inventory of a built tree. Return its path, and whether it has changed."""
    inventory = scan.scan(root_tar)
    path = repo_root() / DEFAULT
    if brand != _DEFAULT_BRAND:
        # A brand's file has only what the shared inventories lack.
        inventory = inventory.without(_read(path))
        path = _directory(brand) / "inventory.json"
        if not load_brand(path.parent).has_own_kernel:
            inventory = inventory.without(_read(repo_root() / _METAL))
    return _write(inventory, path)


def _write(inventory: Inventory, path: Path) -> tuple[Path, bool]:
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
