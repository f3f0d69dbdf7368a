"""Build step that compiles a brand's kernel modules for the headers in its tools tree.

Input: `module-sources`, with the brand's brand.toml and modules/. Debs: the DKMS packages that come
from Debian. Outputs: a `module_bundle` with the unsigned modules.

A *driver* is one `[[kernel_module]]` of brand.toml. It may have several source directories, and
each of them may yield several modules.
"""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from services.lib.text import textfile, toml
from tools import module_settings
from tools.image import module_bundle
from tools.image.tree.nodes import Node, file
from tools.module_settings import Driver
from tools.modules import signature, sources
from tools.modules.builder import Builder, Built, MissingDependencyError
from tools.modules.errors import ModuleError
from tools.modules.sources import Sources
from tools.sandbox import guest

_KERNELS = Path("/usr/lib/modules")


def build(step: guest.Step) -> None:
    """Write the bundle."""
    (headers,) = _KERNELS.glob("*/build")
    release = headers.parent.name
    path = step.inputs["module-sources"] / "brand.toml"
    drivers = module_settings.read(
        toml.parse(textfile.read(path, ModuleError), str(path), ModuleError)
    )
    debs = {driver.name: deb for driver in drivers if (deb := _package(driver, step))}
    unpacked = {driver: _unpack(driver, debs.get(driver.name), step) for driver in drivers}
    builder = Builder(headers, release, step.build / "work", step.epoch, step.jobs)
    directories = {driver: source.directories for driver, source in unpacked.items()}
    built = build_all(directories, builder.build, path.parent)
    parts: dict[str, list[Node]] = {
        module_bundle.PACKAGES: [
            file(f"{name}.deb", deb.read_bytes(), "") for name, deb in debs.items()
        ]
    }
    facts = {}
    for driver, source in unpacked.items():
        results = [built[directory] for directory in source.directories]
        origin = source.package or f"kernel-module:{driver.name}"
        folder = f"{_KERNELS.relative_to('/')}/{release}/updates/{driver.name}"
        parts[driver.name] = [*source.files, *_unsigned_modules(results, folder, origin)]
        facts[driver.name] = {
            "origin": origin,
            "package": source.package,
            "version": source.version or results[0].version,
            "notice": source.notice,
            "load": source.load,
        }
    module_bundle.Bundle(parts, {"kernel": release, "drivers": facts}).write(step.out, step.epoch)


def _unsigned_modules(results: Iterable[Built], folder: str, origin: str) -> list[Node]:
    return [
        file(f"{folder}/{module.name}", signature.without(module.read_bytes()), origin)
        for result in results
        for module in result.modules
    ]


def _package(driver: Driver, step: guest.Step) -> Path | None:
    """Return a driver's .deb file, the brand's own or Debian's, or None for a source directory."""
    if driver.path is not None:  # The brand's directory has the package or the sources.
        return step.inputs["module-sources"] / driver.path if driver.package else None
    if driver.package not in step.debs:
        raise ModuleError(
            f"{driver.name}: {driver.package} is not locked",
            "lock the brand's packages",
            command="./strake brand lock NAME",
        )
    return step.debs[driver.package]


def _unpack(driver: Driver, deb: Path | None, step: guest.Step) -> Sources:
    scratch = step.build / "drivers" / driver.name
    if deb is None:
        source = step.inputs["module-sources"] / module_settings.DIRECTORY / driver.name
        return sources.from_source_directory(driver, source, scratch, step.epoch)
    unpacked = sources.from_package(driver, deb, scratch, step.epoch)
    if unpacked.left_out:
        guest.progress(f"{driver.name}: leave out {', '.join(unpacked.left_out)}")
    return unpacked


def build_all(
    directories: Mapping[Driver, Iterable[Path]],
    build_one: Callable[[str, Path, Path], Built],
    brand: Path,
) -> dict[Path, Built]:
    """Build in the order of brand.toml, but put off what BUILD_DEPENDS on a later driver."""
    todo = {path: driver for driver, paths in directories.items() for path in paths}
    built: dict[Path, Built] = {}
    while todo:
        waiting: list[MissingDependencyError] = []
        for directory, driver in todo.items():
            guest.progress(f"compile {driver.name}")
            if driver.package:
                shown = Path("/usr/src", directory.name)
            else:
                shown = brand / module_settings.DIRECTORY / driver.name
            try:
                built[directory] = build_one(driver.name, directory, shown)
            except MissingDependencyError as error:
                waiting.append(error)
        if len(waiting) == len(todo):  # This round built nothing, so another would not help.
            raise waiting[0]
        todo = {path: driver for path, driver in todo.items() if path not in built}
    return built


if __name__ == "__main__":
    guest.main(build)
