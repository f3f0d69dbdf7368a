"""The base packages that the scratch root needs, and the order in which dpkg unpacks the rest."""

from __future__ import annotations

from collections.abc import Iterable, Mapping

from tools.debian import closure

Controls = Mapping[str, Mapping[str, str]]


def essential(controls: Controls) -> set[str]:
    """Return the packages that any other may use without depending on them (Debian Policy 3.8)."""
    return {name for name, fields in controls.items() if fields.get("essential") == "yes"}


def with_dependencies(roots: Iterable[str], controls: Controls) -> list[str]:
    """Return some packages and all that they depend on, each after its dependencies.

    Names that `controls` lacks are left out. In a cycle, the package that the search reaches first
    comes last: if `a` and `b` depend on each other, the root `a` gives `[b, a]`.
    """
    providers = _providers(controls)
    entered: set[str] = set()
    order: list[str] = []

    def visit(name: str) -> None:
        if name in entered:
            return
        entered.add(name)
        fields = controls[name]
        relations = f"{fields.get('pre-depends', '')}, {fields.get('depends', '')}"
        for needed in closure.names(relations):
            for provider in providers.get(needed, ()):
                visit(provider)
        order.append(name)

    for root in sorted(controls.keys() & set(roots)):
        visit(root)
    return order


def batches(order: Iterable[str], controls: Controls) -> list[list[str]]:
    """Split an order, so that each package's pre-dependencies are in earlier batches.

    dpkg configures a batch before it unpacks the next (Debian Policy 7.2).
    """
    providers = _providers(controls)
    result: list[list[str]] = [[]]
    for name in order:
        needed = closure.names(controls[name].get("pre-depends", ""))
        if any(
            provider in result[-1]
            for dependency in needed
            for provider in providers.get(dependency, ())
        ):
            result.append([])
        result[-1].append(name)
    return result


def _providers(controls: Controls) -> dict[str, list[str]]:
    providers = {name: [name] for name in controls}
    for name in sorted(controls):
        for provided in closure.names(controls[name].get("provides", "")):
            providers.setdefault(provided, []).append(name)
    return providers
