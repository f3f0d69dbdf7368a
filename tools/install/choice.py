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
    providers: dict[str, list[str]] = {name: [name] for name in controls}
    for name in sorted(controls):
        for provided in closure.names(controls[name].get("provides", "")):
            providers.setdefault(provided, []).append(name)
    entered: set[str] = set()
    order: list[str] = []

    def visit(name: str) -> None:
        if name in entered:
            return
        entered.add(name)
        fields = controls[name]
        for needed in closure.names(
            f"{fields.get('pre-depends', '')}, {fields.get('depends', '')}"
        ):
            for provider in providers.get(needed, ()):
                visit(provider)
        order.append(name)

    for root in sorted(controls.keys() & set(roots)):
        visit(root)
    return order
