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
    name = module.name
    driver = module.driver
    names = {module.name, module.own_name}
    rename = "give the module another name"
    if module.kernel != kernel.release:
        yield (
            f"{name} was compiled for Linux {module.kernel}, but the image has {kernel.release}",
            "a module must be compiled from source, with the headers that the build gives it",
        )
    if any(each in kernel.built_in for each in names):
        yield f"{name} is built into Debian's kernel, and cannot be replaced", rename
    if any(each in kernel.in_initrd for each in names):
        yield f"the initrd has Debian's {name}, which would be loaded instead", rename
    if driver.extension and any(each in kernel.in_image for each in names):
        yield (
            f"Debian's {name} would be loaded before the extension {driver.extension} is merged",
            "to replace one of Debian's modules, remove extension from its [[kernel_module]] table",
        )
    for other in modules:
        if other is not module and names & {other.name, other.own_name}:
            yield f"{other.driver.name} has a module {name} too", "remove or rename one of them"
        is_along = other.driver.extension in ("", driver.extension)
        if other.own_name in module.needs.modules and not is_along:
            yield (
                f"{name} needs {other.name}, which is in the extension {other.driver.extension}",
                f"ship {other.driver.name} in the image, or both in one extension",
            )
    own = sorted(each.name for each in modules if each.driver == driver)
    for unknown in (each for each in driver.load if each not in own):
        yield f"load names {unknown}, which it does not build", f"it builds {', '.join(own)}"
