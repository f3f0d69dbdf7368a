"""The inventory that `config check` uses for the metal flavor matches its image."""

from pathlib import Path

from services.config.predict import scan
from services.config.predict.inventory import Inventory
from tests.plugins.outputs import built


def test_the_inventory_matches_the_flavor() -> None:
    tree = built("os/image:metal-tree", "root.tar", "STRAKE_METAL_TREE_DIR") / "root.tar"
    found = scan.scan(tree)
    scan.add_modules(found, tree)
    default, own = (
        Path(f"os/inventory/{name}.json").read_text() for name in ("inventory", "metal")
    )
    is_current = found.without(Inventory.loads(default)).dumps() == own
    assert is_current, "run `./strake config inventory --flavor metal` and commit the result"
