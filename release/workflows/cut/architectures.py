"""What a cut and a promotion have to know about architectures."""

from collections.abc import Sequence
from pathlib import Path

from release.canonical import Json
from services.lib.release import architectures
from services.lib.release.variants import Variant
from tools.brand import Brand
from tools.debian import lock

_LOCK = Path("os/packages/packages.lock")


def manifest_fields(brand: Brand) -> dict[str, Json]:
    """Return the field that lists a release's architectures, if it has more than x86-64."""
    names: list[Json] = [architectures.DEFAULT.name, *brand.architectures]
    return {"architectures": names} if brand.architectures else {}


def image_packages(root: Path, variant: Variant) -> Sequence[lock.LockedPackage]:
    """Return the locked packages that every image of a variant's architecture has."""
    return lock.load(lock.for_architecture(root / _LOCK, variant.architecture.debian)).subset(
        "image"
    )
