"""Find the brand's modules that a machine would ignore, or could not load."""

from __future__ import annotations

from collections.abc import Collection, Iterator, Sequence
from dataclasses import dataclass

from tools.modules.errors import ModuleError
from tools.modules.modinfo import Module


@dataclass(frozen=True, slots=True)
class Kernel:
    """Debian's kernel: the names of its modules in the image, in the initrd, and built into it."""

    release: str
    in_image: Collection[str]
    in_initrd: Collection[str]
    built_in: Collection[str]


def check(modules: Sequence[Module], kernel: Kernel) -> None:
    """Raise ModuleError for the first problem."""
    for module in modules:
        for problem, hint in _problems(module, modules, kernel):
            raise ModuleError(f"{module.driver.name}: {problem}", hint)


def _problems(
    module: Module, modules: Sequence[Module], kernel: Kernel
) -> Iterator[tuple[str, str]]:
    yield from _problems_with_kernel(module, kernel)
    yield from _problems_with_others(module, modules)


def _problems_with_kernel(module: Module, kernel: Kernel) -> Iterator[tuple[str, str]]:
    name = module.name
    driver = module.driver
    names = {module.name, module.own_name}
    rename = "give the module another name"
    if module.kernel != kernel.release:
        yield (
            f"{name} was compiled for Linux {module.kernel}, but the image has {kernel.release}",
            "a module must be compiled from source, with the headers that the build gives it",
        )
    if not names.isdisjoint(kernel.built_in):
        yield f"{name} is built into Debian's kernel, and cannot be replaced", rename
    if not names.isdisjoint(kernel.in_initrd):
        yield f"the initrd has Debian's {name}, which would be loaded instead", rename
    if driver.extension and not names.isdisjoint(kernel.in_image):
        yield (
            f"Debian's {name} would be loaded before the extension {driver.extension} is merged",
            "to replace one of Debian's modules, remove extension from its [[kernel_module]] table",
        )


def _problems_with_others(module: Module, modules: Sequence[Module]) -> Iterator[tuple[str, str]]:
    name = module.name
    driver = module.driver
    names = {module.name, module.own_name}
    for other in modules:
        if other is not module and names & {other.name, other.own_name}:
            yield f"{other.driver.name} has a module {name} too", "remove or rename one of them"
        is_in_image_or_same_extension = other.driver.extension in ("", driver.extension)
        if other.own_name in module.needs.modules and not is_in_image_or_same_extension:
            yield (
                f"{name} needs {other.name}, which is in the extension {other.driver.extension}",
                f"ship {other.driver.name} in the image, or both in one extension",
            )
    built = sorted(other.name for other in modules if other.driver == driver)
    for loaded in driver.load:
        if loaded not in built:
            yield f"load names {loaded}, which it does not build", f"it builds {', '.join(built)}"
