"""The layout of a step's sandbox, as pure functions without engine or file access.

    src/…                first-party Python: the program, the driver, and their imports
    in/NAME…             the inputs, by name
    packages/NAME.json   one file per package set
    step.json            the step spec that `tools.sandbox.step` reads
    .strake              the store, a named cache that Pants mounts
    out/                 the outputs

All paths are relative and host-independent, so a step has the same cache key on every host.
"""

from __future__ import annotations

import json
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from types import MappingProxyType

DRIVER = "tools.sandbox.step"
SOURCES = "src"
INPUTS = "in"
PACKAGES = "packages"
SPEC = "step.json"
STORE = ".strake"
OUT = "out"
PAYLOAD = "python"
SITE_PACKAGES = "site-packages"

NO_PATH_MAP: Mapping[str, str] = MappingProxyType({})

DRIVER_OPTIONS = ("--store", STORE, "--spec", SPEC)
PYTHON = f"{STORE}/bin/python3.15"
"""`./pants` links the project's interpreter into the store."""
ARGV = (PYTHON, "-s", "-B", "-m", DRIVER, *DRIVER_OPTIONS)


class LayoutError(Exception):
    """A target's sandbox cannot be set up. The message addresses the BUILD file's author."""


@dataclass(frozen=True)
class PackageSet:
    """One package set of a lock: its JSON list, its date (Unix seconds), and the lock's path."""

    name: str
    text: str
    epoch: int
    lock: str

    @property
    def path(self) -> str:
        """The path of the package list in the sandbox."""
        return f"{PACKAGES}/{self.name}.json"


def package_set(lock: str, name: str, path: str) -> PackageSet:
    """Extract one package set from the contents of the lock file at `path`.

    The result depends only on this set's packages, so a change to another set does not invalidate
    the steps that use this one.

    Raises:
        LayoutError: the lock is malformed or has no such set.
    """
    try:
        raw = json.loads(lock)
        packages = [dict(p, sets=[name]) for p in raw["packages"] if name in p["sets"]]
        epoch = int(raw.get("dates", {}).get(name, raw["epoch"]))
    except (ValueError, KeyError, TypeError) as error:
        raise LayoutError(
            f"{path} is not usable: {error}\nhint: restore it, or regenerate it: ./strake lock"
        ) from None
    if not packages:
        raise LayoutError(
            f"{path} has no set {name!r}\nhint: regenerate it: ./strake lock --keep-versions"
        )
    packages.sort(key=lambda package: str(package["name"]))
    lines = ",\n".join(json.dumps(package, sort_keys=True) for package in packages)
    return PackageSet(name, f"[\n{lines}\n]\n", epoch, path)


def union(sets: Sequence[PackageSet]) -> PackageSet:
    """Return one set with the packages of all. Of two packages with one name, the first counts."""
    if len(sets) == 1:
        return sets[0]
    packages = {p["name"]: p for each in reversed(sets) for p in json.loads(each.text)}
    lines = ",\n".join(json.dumps(packages[name], sort_keys=True) for name in sorted(packages))
    name = "+".join(each.name for each in sets)
    epoch = max(each.epoch for each in sets)
    return PackageSet(name, f"[\n{lines}\n]\n", epoch, sets[0].lock)


def python_version(tools: PackageSet) -> str:
    """Return the version of the Python in a package set, such as 3.13.

    Raises:
        LayoutError: the set has no Python.
    """
    found = re.search(r'"name": "python(3\.\d+)-minimal"', tools.text)
    if found is None:
        raise LayoutError(f"the set {tools.name!r} of {tools.lock} has no Python")
    return found[1]


def pins(lock: str, names: Iterable[str]) -> str:
    """Return the entries of a Python lock for the named packages, with their hashes.

    Raises:
        LayoutError: the lock lacks one of them.
    """
    entries = {each.partition("==")[0]: each for each in re.split(r"(?<=[^\\]\n)", lock)}
    if missing := sorted(set(names) - entries.keys()):
        raise LayoutError(f"the Python lock has no package {missing[0]!r}")
    return "".join(entries[name] for name in sorted(names))


def pinned_names(lock: str) -> set[str]:
    """Return the names of the packages in a Python lock."""
    return set(re.findall(r"^([\w.-]+)==", lock, re.MULTILINE))


def source_inputs(directory: str, files: Iterable[str]) -> dict[str, str]:
    """Map the input names of a step's own sources to their paths below `in/`.

    The name is the first path component below the step's directory. For example, `fragments/a` and
    `fragments/b` form one input, the directory `fragments`.
    """
    prefix = f"{directory}/" if directory else ""
    names = sorted({file[len(prefix) :].split("/", 1)[0] for file in files})
    return {name: name for name in names}


def input_path(name: str, files: Sequence[str], single: bool) -> str:
    """Return the path below `in/` of the input from a `file` or `files` target.

    The target's files are placed below `in/NAME/`. For `file`, the input is that file. For `files`,
    it is the directory `in/NAME`, or `in/NAME/NAME` if all files are in a directory called NAME.
    """
    if single:
        return f"{name}/{files[0]}"
    if files and all(file.startswith(f"{name}/") for file in files):
        return f"{name}/{name}"
    return name


def merged_inputs(parts: Iterable[Mapping[str, str]], target: str) -> dict[str, str]:
    """Merge the inputs of a step.

    Raises:
        LayoutError: two inputs have the same name.
    """
    merged: dict[str, str] = {}
    for part in parts:
        for name, path in part.items():
            if name in merged:
                raise LayoutError(
                    f"{target} has two inputs named {name!r}; rename one of the targets or files"
                )
            merged[name] = path
    return merged


def spec(
    *,
    name: str,
    program: str,
    tools: PackageSet,
    debs: Iterable[PackageSet],
    inputs: Mapping[str, str],
    params: str,
    key_sources: Sequence[str] = (),
) -> str:
    """Return the contents of step.json. `params` is JSON, and `inputs` are paths below `in/`."""
    debs = tuple(debs)
    content = {
        "name": name,
        "program": program,
        "packages": {"tools": tools.path, "debs": [one.path for one in debs]},
        "inputs": {name: f"{INPUTS}/{path}" for name, path in inputs.items()},
        "params": json.loads(params),
        "epoch": max(one.epoch for one in (tools, *debs)),
        "out": OUT,
        **({"key_sources": sorted(key_sources)} if key_sources else {}),
    }
    return json.dumps(content, sort_keys=True, indent=1) + "\n"


def missing_outputs(declared: Iterable[str], produced: Iterable[str]) -> tuple[str, ...]:
    """Return the declared outputs that the step did not produce."""
    return tuple(sorted(set(declared) - set(produced)))


def failure_message(
    target: str, stdout: str, stderr: str, status: int, path_map: Mapping[str, str] = NO_PATH_MAP
) -> str:
    """Return a failed step's `error:` and `hint:` lines, or else the tail of its output.

    Indented lines continue the previous line. `path_map` translates sandbox paths in the message to
    repository paths.
    """
    for inside, outside in path_map.items():
        stderr = re.sub(rf"{re.escape(inside)}(?![\w.-])", outside, stderr)
    lines: list[str] = []
    for line in stderr.splitlines():
        if line.startswith(("error: ", "hint: ")) or (lines and line.startswith("  ")):
            lines.append(line)
    if lines:
        return "\n".join(lines)
    tail = [line for line in (stdout + stderr).splitlines() if line.strip()][-15:]
    return "\n".join([f"error: {target} exited with status {status}", *tail])
