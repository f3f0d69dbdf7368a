"""Resolve the dependencies of package sets with apt, offline and isolated from the host.

apt runs with `--simulate` in a temporary root directory that has its own configuration and only the
verified indices. If a set extends another set (`on`), the base set's packages appear as installed.
A set can also `omit` packages that others depend on. They appear as installed too, so apt selects
neither them nor their dependencies.

The result depends only on the indices, the package list and the version of apt. apt comes from the
`resolve` tools tree, or from the host if there is no lock file yet.
"""

from __future__ import annotations

import fnmatch
import re
from collections.abc import Callable, Iterable, Mapping, Sequence
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.proc import Completed, run
from services.lib.release.debian_version import Version
from tools.debian import closure, deb822
from tools.debian.archive import SuiteIndex
from tools.debian.errors import ResolveError
from tools.debian.lock import LockedPackage
from tools.debian.package_list import PackageList, PackageSet

_HOST = "archive.invalid"
_COMPONENT = "main"
"""apt sees the packages of all components as one index."""
_CPU_TABLE = "amd64 x86_64 (amd64|x86_64) 64 little\narm64 aarch64 aarch64 64 little\n"
_TUPLE_TABLE = "base-gnu-linux-<cpu> <cpu>\n"
"""apt would read these two tables of architectures from the host's dpkg, which most hosts lack."""
_METHOD = "#!/bin/sh\nprintf '100 Capabilities\\nVersion: 1.0\\n\\n'\nwhile read -r _; do :; done\n"
"""Even in a simulation, apt starts a download method and reads its greeting."""
_INSTALL = re.compile(r"Inst (?P<name>\S+?)(?::\S+)? (?:\[\S+\] )?\((?P<version>\S+) ")
"""A line of apt's simulation, such as `Inst jq (1.7.1-6 stable [amd64])`."""
_UNMET = re.compile("epends:|Conflicts:|Breaks:")
"""The lines in which apt lists unmet relations. `epends:` matches Depends and PreDepends."""
_REMOVE = re.compile(r"(?:Remv|Purg) (\S+)")


@dataclass(frozen=True, slots=True)
class Candidate:
    """A package's stanza in an index, with the suite and archive of that index."""

    fields: Mapping[str, str]
    suite: str
    archive: str

    @property
    def version(self) -> Version:
        """The parsed version."""
        return Version(self.fields["version"])

    def locked(self, sets: tuple[str, ...]) -> LockedPackage:
        """Return the lock entry. Raises ResolveError if the stanza lacks a field."""
        fields = self.fields
        try:
            return LockedPackage(
                name=fields["package"],
                version=fields["version"],
                arch=fields["architecture"],
                suite=self.suite,
                pool=f"{self.archive}/{fields['filename']}",
                sha256=fields["sha256"],
                size=int(fields["size"]),
                sets=sets,
            )
        except (KeyError, ValueError) as error:
            name = fields.get("package", "a package")
            raise ResolveError(f"{self.suite}: {name} has no usable field {error}") from error


class Candidates:
    """All versions of all packages in the indices, by package name."""

    def __init__(self, indices: Sequence[SuiteIndex]) -> None:
        self._indices = indices
        self._blocks: dict[str, list[tuple[str, SuiteIndex]]] = {}
        for index in indices:
            for block in deb822.blocks(index.packages):
                first = block.partition("\n")[0]
                if first.startswith("Package: "):
                    name = first.removeprefix("Package: ").strip()
                    self._blocks.setdefault(name, []).append((block, index))

    def versions_of(self, name: str) -> list[Candidate]:
        """Return a package's candidates, newest first. Equal versions are in suite order."""
        candidates = [
            Candidate(deb822.parse(block), index.suite.name, index.suite.archive)
            for block, index in self._blocks.get(name, ())
        ]
        return sorted(candidates, key=lambda item: item.version, reverse=True)

    def essential(self) -> set[str]:
        """Return the packages that every Debian system has."""
        return {
            name
            for name, versions in self._blocks.items()
            if any("\nEssential: yes" in block for block, _ in versions)
        }

    def expand(self, names: Iterable[str]) -> tuple[str, ...]:
        """Return the names, with each that contains `*` replaced by the packages it matches.

        A pattern that matches no package stays in the result as it is.
        """
        expanded: set[str] = set()
        for name in names:
            matches = fnmatch.filter(self._blocks, name) if "*" in name else []
            expanded.update(matches or [name])
        return tuple(sorted(expanded))

    def reachable(self, roots: Iterable[str]) -> list[SuiteIndex]:
        """Return the indices reduced to the dependency closure of `roots`."""
        blocks = {name: [block for block, _ in versions] for name, versions in self._blocks.items()}
        kept: dict[str, list[str]] = {index.suite.name: [] for index in self._indices}
        for name in sorted(closure.reachable(roots, blocks)):
            for block, index in self._blocks.get(name, ()):
                kept[index.suite.name].append(block)
        return [
            replace(index, packages="\n\n".join(kept[index.suite.name])) for index in self._indices
        ]

    def find_version(self, name: str, version: str) -> Candidate:
        """Return a specific version. Raises ResolveError if no index has it."""
        for candidate in self.versions_of(name):
            if candidate.fields["version"] == version:
                return candidate
        raise ResolveError(f"apt chose {name} {version}, which is in no index")


def resolve(
    wanted: PackageList,
    indices: Sequence[SuiteIndex],
    root: Path,
    *,
    apt_get: Sequence[str] = ("apt-get",),
    note: Callable[[str], None] = lambda _: None,
) -> tuple[LockedPackage, ...]:
    """Resolve every set, and return all packages sorted by name, each with its sets.

    Args:
        root: an empty directory for apt.
        apt_get: the command that runs apt-get.

    Raises:
        ResolveError: a requested package does not exist, or a set cannot be installed.
    """
    candidates = Candidates(indices)
    sets = [replace(item, omit=candidates.expand(item.omit)) for item in wanted.sets]
    named = {name for item in sets for name in (*item.packages, *item.omit)}
    _write_indices(root, candidates.reachable(named))
    chosen: dict[str, dict[str, Candidate]] = {}
    for item in sets:
        note(f"resolving {item.name}")
        base = list(chosen[item.on].values()) if item.on else []
        chosen[item.name] = _resolve_set(item, base, candidates, root, apt_get)
    return _merged(chosen)


@dataclass(frozen=True, slots=True)
class Extension:
    """The packages that apt adds to a system, and the names of those that it removes for them."""

    added: tuple[Candidate, ...]
    removed: tuple[str, ...]


def extend(
    system: Iterable[Mapping[str, str]],
    names: Sequence[str],
    candidates: Candidates,
    root: Path,
    apt_get: Sequence[str] = ("apt-get",),
) -> Extension:
    """Resolve packages on top of a fixed system, which is given by its packages' control fields.

    The system may lack packages that its own packages depend on, because its set omits them. apt
    must not add those just to repair the system, so it is not shown the system's dependencies. An
    omitted package is thus installed only if one of the new packages needs it. The indices must not
    have the system's packages.

    Raises:
        ResolveError: the packages cannot be installed. The message is apt's.
    """
    _write_indices(root, candidates.reachable(name.partition("=")[0] for name in names))
    given = (
        _installed({key: text for key, text in fields.items() if not key.endswith("depends")})
        for fields in system
    )
    (root / "status").write_text("\n".join(given), "utf-8")
    done = _simulate(names, root, apt_get)
    if done.returncode != 0:
        raise ResolveError(_apt_error(done.text, done.stderr))
    added = tuple(_chosen(done.text, candidates).values())
    return Extension(added, tuple(_REMOVE.findall(done.text)))


def _simulate(names: Sequence[str], root: Path, apt_get: Sequence[str]) -> Completed:
    return run(
        [*apt_get, "--simulate", "--quiet", "install", *names],
        env={"APT_CONFIG": str(root / "apt.conf")},
        check=False,
    )


def _chosen(output: str, candidates: Candidates) -> dict[str, Candidate]:
    """Return the packages that apt would install, by name, given the output of its simulation."""
    matches = filter(None, map(_INSTALL.match, output.splitlines()))
    return {
        match["name"]: candidates.find_version(match["name"], match["version"]) for match in matches
    }


def _resolve_set(
    item: PackageSet,
    base: Iterable[Candidate],
    candidates: Candidates,
    root: Path,
    apt_get: Sequence[str],
) -> dict[str, Candidate]:
    """Return the packages that a set adds to `base`, the packages of the set that it extends."""
    for name in (*item.packages, *item.omit):
        if not candidates.versions_of(name):
            raise ResolveError(
                f"set {item.name}: there is no package {name} in the suites",
                "correct os/packages/packages.toml",
            )
    given = [_installed(candidate.fields) for candidate in base]
    given += [_stub(candidates.versions_of(name)[0].fields) for name in item.omit]
    (root / "status").write_text("\n".join(given), "utf-8")
    (root / "preferences").write_text(_pins(item.omit), "utf-8")
    done = _simulate(item.packages, root, apt_get)
    if done.returncode != 0:
        raise ResolveError(
            f"set {item.name} cannot be installed: {_apt_error(done.text, done.stderr)}",
            "correct os/packages/packages.toml",
        )
    if removed := _REMOVE.search(done.text):
        raise ResolveError(f"set {item.name} would remove {removed[1]} of {item.on or 'itself'}")
    return _chosen(done.text, candidates)


def _merged(chosen: Mapping[str, Mapping[str, Candidate]]) -> tuple[LockedPackage, ...]:
    """Return one lock entry for each package, with all its sets. `chosen` is by set name."""
    packages: dict[str, LockedPackage] = {}
    for set_name in sorted(chosen):
        for name, candidate in chosen[set_name].items():
            new = candidate.locked((set_name,))
            old = packages.setdefault(name, new)
            if old.version != new.version:
                raise ResolveError(
                    f"{name} is {old.version} in {old.sets[0]} but {new.version} in {set_name}"
                )
            if old is not new:
                packages[name] = replace(old, sets=(*old.sets, set_name))
    return tuple(packages[name] for name in sorted(packages))


def _write_indices(root: Path, indices: Sequence[SuiteIndex]) -> None:
    """Write apt's root directory, as if `apt-get update` had downloaded these indices."""
    lists = root / "lists"
    sources = []
    architecture = indices[0].architecture
    write_root(root, architecture, {"Dir::Bin::Methods::http": root / "method"})
    for index in indices:
        suite = index.suite
        sources.append(
            f"deb [arch={architecture} trusted=yes] http://{_HOST}/{suite.archive}"
            f" {suite.name} {_COMPONENT}"
        )
        # Use the file names that `apt-get update` would use (URItoFileName).
        stem = f"{_HOST}_{suite.archive}_dists_{suite.name}"
        (lists / f"{stem}_Release").write_text(index.release_text, "utf-8")
        # apt takes a lone newline for a stanza without a name.
        text = f"{index.packages}\n" if index.packages else ""
        (lists / f"{stem}_{_COMPONENT}_binary-{architecture}_Packages").write_text(text, "utf-8")
    (root / "sources.list").write_text("\n".join(sources) + "\n", "utf-8")
    (root / "method").write_text(_METHOD, "utf-8")
    (root / "method").chmod(0o755)


def write_root(root: Path, architecture: str, more: Mapping[str, object]) -> None:
    """Write a root directory for apt, with `more` settings in its apt.conf, and no sources."""
    for directory in ("lists/partial", "cache/archives/partial", "parts"):
        (root / directory).mkdir(parents=True)
    (root / "cputable").write_text(_CPU_TABLE, "utf-8")
    (root / "tupletable").write_text(_TUPLE_TABLE, "utf-8")
    settings = {
        "Dir": root,
        "Dir::dpkg::cputable": root / "cputable",
        "Dir::dpkg::tupletable": root / "tupletable",
        "Dir::State": root,
        "Dir::State::lists": f"{root}/lists/",
        "Dir::State::status": f"{root}/status",
        "Dir::State::extended_states": f"{root}/extended_states",
        "Dir::Cache": f"{root}/cache/",
        "Dir::Etc": root,
        "Dir::Etc::main": f"{root}/none",
        "Dir::Etc::parts": f"{root}/parts/",
        "Dir::Etc::sourcelist": f"{root}/sources.list",
        "Dir::Etc::sourceparts": f"{root}/parts/",
        "Dir::Etc::preferences": f"{root}/preferences",
        "Dir::Etc::preferencesparts": f"{root}/parts/",
        "Dir::Log": f"{root}/log",
        "Dir::Bin::dpkg": "/bin/false",
        "APT::Architecture": architecture,
        "APT::Architectures": architecture,
        "APT::Install-Recommends": "false",
        "APT::Install-Suggests": "false",
        "APT::Solver": "internal",
        "APT::Get::Assume-Yes": "true",
        "APT::Get::Show-User-Simulation-Note": "false",
        "APT::Cmd::Use-Format": "false",
        "APT::Color": "false",
        "APT::Sandbox::User": "root",
        "Acquire::Languages": "none",
        **more,
    }
    text = "".join(f'{name} "{value}";\n' for name, value in settings.items())
    (root / "apt.conf").write_text(text, "utf-8")


def _installed(fields: Mapping[str, str]) -> str:
    """Return the stanza of dpkg's status file that marks a package as installed."""
    kept = {
        name: value for name, value in fields.items() if name not in ("filename", "size", "sha256")
    }
    first = {"package": kept.pop("package"), "status": "install ok installed"}
    return deb822.dump({**first, **kept})


def _stub(fields: Mapping[str, str]) -> str:
    """Return a dpkg status stanza for an omitted package, with Provides but no Depends."""
    needed = ("package", "version", "architecture", "multi-arch", "provides")
    return _installed({name: fields[name] for name in needed if name in fields})


def _pins(omit: Sequence[str]) -> str:
    """Return the apt preferences that forbid installing the omitted packages from the indices.

    apt takes the stanza from `_stub` for an older build of the same version, and would otherwise
    upgrade it to the real package.
    """
    if not omit:
        return ""
    return f'Package: {" ".join(omit)}\nPin: origin "{_HOST}"\nPin-Priority: -1\n'


def _apt_error(stdout: str, stderr: bytes) -> str:
    text = stderr.decode("utf-8", "replace")
    unmet = [line.strip() for line in stdout.splitlines() if _UNMET.search(line)]
    errors = [
        line.removeprefix("E: ").strip() for line in text.splitlines() if line.startswith("E: ")
    ]
    return "; ".join(unmet or errors) or "apt gives no reason"
