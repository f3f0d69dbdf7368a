"""Choose a brand's Pants targets, build them with a progress display, and find their files.

A *variant* is one image of a brand: an architecture with a flavor. The lean flavor has a kernel
that is compiled here, and the metal flavor has Debian's.
"""

__lazy_modules__ = [
    "cli.options.release_options",
    "release.branding.brand",
    "release.branding.brand.consistency",
    "release.branding.brand.packages",
    "release.contents.artifacts",
]

import os
import re
import time
from collections.abc import Iterable
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path

import click

from cli import remote
from cli.caches import scratch_cleanup
from cli.options.image_variant import flavor_of
from cli.options.release_options import brand_dir
from cli.paths import assembled_product
from cli.progress.builds import Durations, Progress
from release.branding.brand import find_inconsistencies
from release.branding.brand.consistency import exposed_files, symlinks
from release.branding.brand.packages import require_locked
from release.contents.artifacts import BRANDS, brand_target
from services.lib.files import sha256
from services.lib.release import architectures, variants
from services.lib.release.architectures import Architecture
from services.lib.text.plural import counted
from tools.brand import Brand, BrandError, load_brand
from tools.buildsystem import pants
from tools.sandbox import output_cache
from tools.workspace import cache_dir, repo_root, store_dir

IMAGE = "os/image:strake"

_NEEDS_KERNEL = re.compile(
    r"os/image:(strake|uki)|os/image/formats:.+|os/.+:(development|image|kernel)"
)
"""The targets that need a compiled kernel, unless their brand lacks the lean flavor."""
_KERNEL_CPU_MINUTES = 60
_OTHER_MINUTES = 5
"""Estimates for a first build: the kernel, which all CPUs share, and everything else."""


@dataclass(frozen=True, slots=True)
class Artifact:
    """A built file with its size in bytes and its SHA-256 digest."""

    path: Path
    size: int
    sha256: str


def image_target(
    brand: str, flavor: str | None = None, architecture: Architecture = architectures.DEFAULT
) -> str:
    """Return the target of a brand's disk image, by default that of its first flavor.

    The brand is checked first. Problems that do not prevent a build are printed as warnings.

    Raises:
        BrandError: the brand has no such image, its locks do not match its settings, or it has a
            symlink among its files.
    """
    variant = variants.of(architecture, flavor_of(brand, flavor))
    if brand == "strake":
        return IMAGE if variant == variants.LEAN else f"os/image:{variant}"
    selected = load_brand(brand_dir(brand))
    _check_brand(selected)
    for line in find_inconsistencies(repo_root(), selected):
        click.echo(f"warning: {line}", err=True)
    if variant not in selected.variants:
        hint = f'add "{variant.label}" to flavors in brand.toml'
        if not variant.is_x86:
            hint = f'add architectures = ["{variant}"] to [add] in brand.toml, and lock the brand'
        raise BrandError(f"{selected.name} has no {variant.title}", hint)
    # A brand's first variant is always `image`, even if that is the metal flavor. Any other has its
    # own name, such as `metal` or `arm64`.
    name = "image" if variant == selected.variants[0] else variant.image_role
    return f"os/brands/{brand}:{name}"


def check_target(address: str) -> None:
    """Check the brand that has this target, if any. Raises BrandError."""
    match = re.match(r"(?://)?(os/brands/[^/:]+):", product_target(address))
    if match is None:
        return
    directory = repo_root() / match[1]
    if directory.is_dir():
        _check_brand(load_brand(directory))


def _check_brand(brand: Brand) -> None:
    """Raise BrandError if the brand's locks are stale, or it has symlinks, which Pants drops.

    Also warn of files that are private in the overlay, but that all users of a machine could read.
    """
    require_locked(repo_root(), brand)
    if links := symlinks(brand):
        raise BrandError("\n".join(links))
    for line in exposed_files(brand):
        click.echo(f"warning: {line}", err=True)


def product_target(address: str) -> str:
    """In a product, map a target of the default brand to that of the product's brand.

    A product is a brand in a git repository of its own. In the product acme, `os/image:strake`
    becomes `os/brands/acme:image`. In a clone of Strake, the address is returned unchanged.
    """
    if assembled_product() is None:
        return address
    root = repo_root()
    return brand_target(root, load_brand(root / BRANDS / os.environ["STRAKE_BRAND"]), address)


def run_build(*targets: str, run: str = "", unnamed: Iterable[str] = ()) -> pants.BuildResult:
    """Build targets, and print progress and a one-line summary to standard error.

    Args:
        run: a name for a build that runs the same steps every time. The progress display then
            times it as a whole.
        unnamed: more targets to build, which the summary leaves out.

    Raises:
        BuildError: a step failed. The error carries the step's message.
    """
    targets = tuple(map(product_target, targets))
    started = time.monotonic()
    scratch_cleanup.sweep(store_dir() / "work")
    endpoint = remote.configured()
    options = remote.pants_options(endpoint) if endpoint else ()
    if not endpoint and (notice := first_build_notice(targets, store_dir())):
        click.echo(notice, err=True)
    durations = Durations(cache_dir() / f"durations{'-remote' if endpoint else ''}.json")
    with Progress(durations, run=run, targets=targets) as progress:
        addresses = (*targets, *unnamed)
        built = pants.package(addresses, repo_root(), store_dir(), progress.report, options=options)
    steps = "up to date" if progress.steps_run == 0 else f"{progress.steps_run} steps ran"
    if endpoint and progress.steps_run:
        steps += f" on {endpoint.url}"
    seconds = time.monotonic() - started
    what = f"{targets[0]} is" if len(targets) == 1 else f"{len(targets)} targets are"
    click.echo(f"{what} built ({steps}, {seconds:.1f} s)", err=True)
    return built


def first_build_notice(targets: Iterable[str], store: Path) -> str:
    """Return a note on how long a first build takes, or "" if there is no need for one.

    The note is for targets that need a compiled kernel, on a host that has never compiled one. The
    store's output cache, which keeps built kernels, does not exist on such a host.
    """
    if (store / output_cache.DIRECTORY).is_dir() or not any(map(_needs_kernel, targets)):
        return ""
    cpus = len(os.sched_getaffinity(0))
    minutes = round(_KERNEL_CPU_MINUTES / cpus) + _OTHER_MINUTES
    return (
        f"note: the lean flavor compiles a kernel, which takes about {minutes} minutes with "
        f"{counted(cpus, 'CPU')}.\n"
        "hint: for a quick look, use the metal flavor, which has Debian's kernel"
    )


def _needs_kernel(target: str) -> bool:
    if not _NEEDS_KERNEL.fullmatch(target):
        return False
    directory = repo_root() / target.partition(":")[0]
    return not (directory / "brand.toml").is_file() or load_brand(directory).has_own_kernel


def artifacts(built: pants.BuildResult) -> tuple[Artifact, ...]:
    """Return every file of a build with its size and digest, sorted by path."""
    files = (file for path in built.artifacts for file in _files(path))
    with ThreadPoolExecutor() as pool:
        return tuple(pool.map(_artifact, sorted(set(files))))


def _files(path: Path) -> list[Path]:
    return [p for p in path.rglob("*") if p.is_file()] if path.is_dir() else [path]


def _artifact(path: Path) -> Artifact:
    return Artifact(path, path.stat().st_size, sha256(path))


def image_dir(artifacts: tuple[Path, ...]) -> Path:
    """Return the directory of the disk image among the artifacts of a build.

    If no artifact is a disk image, return the first of their directories, or else `dist`.
    """
    directories = {path if path.is_dir() else path.parent for path in artifacts}
    for directory in sorted(directories):
        for disk in sorted(directory.rglob("disk.raw.zst")):
            return disk.parent
    return min(directories, default=Path("dist"))
