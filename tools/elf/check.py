"""Checks of all files in a tree for missing libraries and unapproved privileges."""

from __future__ import annotations

import dataclasses
import stat
from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field

from tools.elf.capability import capability_text
from tools.elf.errors import ElfError
from tools.elf.loader import find_library, search_path
from tools.elf.model import ElfInfo, Kind, Relro, Stack
from tools.elf.policy import Policy
from tools.elf.reader import MAGIC, read_elf
from tools.elf.tree import Tree, TreeEntry

SETID = stat.S_ISUID | stat.S_ISGID


@dataclass(frozen=True, slots=True)
class Violation:
    """A problem that prevents a tree from becoming an image.

    `rule` is the machine-readable name of the check, `what` describes the problem, and `remedy`
    tells the user how to fix it. The field names are keys in elf.json.
    """

    rule: str
    path: str
    package: str
    what: str
    remedy: str

    def line(self) -> str:
        """Format the violation as a one-line message."""
        origin = f" ({self.package})" if self.package else ""
        return f"{self.path}{origin}: {self.what}; {self.remedy}"


@dataclass(frozen=True, slots=True)
class ElfReport:
    """The result of `check`: the ELF files of a tree, its privileged files, and violations.

    `setid` maps paths to permission bits. `capabilities` maps paths to setcap(8) syntax.
    """

    files: Mapping[str, ElfInfo]
    violations: tuple[Violation, ...]
    packages: Mapping[str, str] = field(default_factory=dict)
    setid: Mapping[str, int] = field(default_factory=dict)
    capabilities: Mapping[str, str] = field(default_factory=dict)

    def as_json(self) -> dict[str, object]:
        """Return the report as JSON-serializable data that depends only on the tree."""
        return {
            "version": 1,
            "summary": self._summary(),
            "setid": {path: f"{mode:04o}" for path, mode in sorted(self.setid.items())},
            "capabilities": dict(sorted(self.capabilities.items())),
            "violations": [dataclasses.asdict(violation) for violation in self.violations],
            "files": {
                path: {"package": self.packages.get(path, ""), **_info_json(info)}
                for path, info in sorted(self.files.items())
            },
        }

    def _summary(self) -> dict[str, object]:
        loaded = [info for info in self.files.values() if info.is_loadable]
        return {
            "files": len(self.files),
            "relro": {kind.value: sum(i.relro is kind for i in loaded) for kind in Relro},
            "stack": {kind.value: sum(i.stack is kind for i in loaded) for kind in Stack},
            "kind": {k.value: sum(i.kind is k for i in self.files.values()) for k in Kind},
            "textrel": sum(i.textrel for i in loaded),
        }


def _info_json(info: ElfInfo) -> dict[str, object]:
    return {
        "kind": info.kind.value,
        "machine": info.machine,
        "relro": info.relro.value,
        "stack": info.stack.value,
        "soname": info.soname,
        "needed": list(info.needed),
    }


def check(tree: Tree, policy: Policy) -> ElfReport:
    """Check every file of a tree. A corrupt file is reported as a violation and does not raise."""
    index = _ElfIndex(tree)
    violations = [
        *index.corrupt,
        *(
            v
            for path, info in index.infos.items()
            for v in _check_loadable(index, policy, path, info)
        ),
        *_check_setid(tree, policy),
        *_check_capabilities(tree, policy),
        *_check_stale_entries(tree, policy),
    ]
    files = dict(tree.files())
    return ElfReport(
        files=index.infos,
        violations=tuple(sorted(violations, key=lambda v: (v.path, v.rule, v.what))),
        packages={path: files[path].package for path in index.infos},
        setid={path: stat.S_IMODE(e.mode) for path, e in files.items() if e.mode & SETID},
        capabilities={p: _describe_capabilities(e) for p, e in files.items() if e.capability},
    )


class _ElfIndex:
    """The parsed headers of all ELF files in a tree."""

    def __init__(self, tree: Tree) -> None:
        self.tree = tree
        self.infos: dict[str, ElfInfo] = {}
        self.corrupt: list[Violation] = []
        for path, entry in tree.files():
            self._read(path, entry)

    def _read(self, path: str, entry: TreeEntry) -> None:
        if entry.open is None:
            return
        with entry.open() as stream:
            if stream.read(len(MAGIC)) != MAGIC:
                return
            try:
                self.infos[path] = read_elf(stream, path)
            except ElfError as error:
                what = error.message.removeprefix(f"{path}: ")
                remedy = "rebuild or drop the package that provides it"
                self.corrupt.append(Violation("corrupt", path, entry.package, what, remedy))

    def resolve_library(self, path: str, name: str) -> str | None:
        """Return the real path at which the file at `path` finds library `name`, or None."""
        return find_library(self.tree, self.infos.get, path, self.infos[path], name)

    def is_preloaded(self, path: str, name: str) -> bool:
        """Return whether every user of the library at `path` also loads library `name`.

        ld.so searches for each name only once per process. A private library therefore needs no
        search path for its dependencies if every program that uses it has already loaded them.
        """
        soname = self.infos[path].soname
        users = [
            user
            for user, info in self.infos.items()
            if soname and soname in info.needed and self.resolve_library(user, soname) == path
        ]
        return bool(users) and all(
            name in self.infos[user].needed and self.resolve_library(user, name) for user in users
        )

    def package(self, path: str) -> str:
        entry = self.tree.get(path)
        return entry.package if entry else ""


def _check_loadable(
    index: _ElfIndex, policy: Policy, path: str, info: ElfInfo
) -> Iterator[Violation]:
    if not info.is_loadable:
        return
    package = index.package(path)
    for name in info.needed:
        if index.resolve_library(path, name) is None and not index.is_preloaded(path, name):
            yield Violation(
                "needed",
                path,
                package,
                f"needs {name}, which is not in {', '.join(search_path(path, info))}",
                "add the package that provides it, or drop this file in packages.toml",
            )
    if info.interpreter and index.tree.find(info.interpreter) not in index.infos:
        yield Violation(
            "interpreter",
            path,
            package,
            f"needs the interpreter {info.interpreter}, which is not an ELF file in the tree",
            "add the package that provides it, or drop this file in packages.toml",
        )
    if info.textrel and path not in policy.textrel:
        yield Violation(
            "textrel",
            path,
            package,
            "has text relocations, so its code must be writable",
            "rebuild it with -fPIC, or list it under [[textrel]] with a reason",
        )


def _check_setid(tree: Tree, policy: Policy) -> Iterator[Violation]:
    for path, entry in tree.files():
        mode = stat.S_IMODE(entry.mode)
        if not mode & SETID or policy.setid.get(path) == mode:
            continue
        allowed = policy.setid.get(path)
        what = f"has mode {mode:04o}" + (f", but only {allowed:04o} is allowed" if allowed else "")
        remedy = "list it in the setuid policy with a reason, or under [[drop]]"
        yield Violation("setid", path, entry.package, what, remedy)


def _check_capabilities(tree: Tree, policy: Policy) -> Iterator[Violation]:
    for path, entry in tree.files():
        text = _describe_capabilities(entry) if entry.capability else ""
        if text != "" and policy.capability.get(path) != text:
            remedy = "list it under [[capability]] with a reason, or remove the attribute"
            what = f"has file capabilities {text}"
            yield Violation("capability", path, entry.package, what, remedy)


def _describe_capabilities(entry: TreeEntry) -> str:
    try:
        return capability_text(entry.capability)
    except ElfError as error:
        return error.message


def _check_stale_entries(tree: Tree, policy: Policy) -> Iterator[Violation]:
    for path in sorted({*policy.setid, *policy.capability, *policy.textrel, *policy.drop}):
        if tree.get(path) is None:
            what = "is listed in the setuid policy but does not exist"
            yield Violation("stale", path, "", what, "remove it from the policy")
