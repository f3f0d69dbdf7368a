"""Lookup of a unit's contents in the registry, in a local file, or in the unit's template."""

from __future__ import annotations

import sys
from collections.abc import Collection, Iterator, Mapping, Sequence
from contextlib import suppress
from pathlib import Path
from typing import NamedTuple

from services.fleet import unit as units
from services.fleet.client import submission, updates, verdicts
from services.fleet.client.api import Client, Json
from services.fleet.client.errors import FleetError
from services.fleet.client.submission import Outcome, Submission
from services.fleet.client.units import desired, find, is_pattern, is_template, unit_contents
from services.fleet.ctl.flags import Arguments, wait_of
from services.fleet.unit.text import MAX_FILE_BYTES
from services.lib.machine import etcdctl_hint
from services.lib.text import textfile
from services.lib.text.sizes import mebibytes

_REPLACEABLE = {
    "submit": ("inactive",),
    "load": ("inactive", "loaded"),
    "start": ("inactive", "loaded", "launched"),
}
"""For each command, the desired states in which `--replace` may replace a unit."""


_Known = Mapping[str, Json | None]
"""The registry's units by name, with None for those that do not exist."""


class _LocalFile(NamedTuple):
    path: Path
    contents: str
    kind: str
    """For messages: the word `template ` if the file is the unit's template, or else empty."""


class _Unchanged(NamedTuple):
    """A unit that `--replace` names, and that already has the local file's contents."""

    unit: Json


def submit(client: Client, flags: Arguments, command: str) -> dict[str, Outcome]:
    """Submit the new and changed units among the arguments, and return the outcome for each.

    `--replace` normally skips a unit that already has the local file's contents. The exception is
    an *unsettled* unit, which is part of an unfinished update. That update may still be rolled
    back, so the unit is replaced anyway.
    """
    replacing = getattr(flags, "replace", False)
    unsettled = updates.unsettled_units(client) if replacing else ()
    arguments, templates = _expand(client, flags.args, replacing)
    planned = _plan_submissions(client, arguments, command, replacing, unsettled)
    _report_unchanged(
        client, [plan.unit for plan in planned if isinstance(plan, _Unchanged)], command
    )
    # Templates come last, so that they keep their old contents if an instance is rolled back.
    planned += _plan_submissions(client, templates, "submit", replacing, unsettled)
    changes = [plan for plan in planned if isinstance(plan, Submission)]
    # A single new unit can be created and started in one request.
    is_alone = len(arguments) == 1 and len(changes) == 1
    return submission.submit(client, changes, command, wait_of(flags), is_alone)


def _report_unchanged(client: Client, unchanged: Sequence[Json], command: str) -> None:
    """Name the units that need no replacement. `load` and `start` may still act on them."""
    states = client.cache.states([unit["name"] for unit in unchanged if command == "start"])
    for unit in unchanged:
        has_state = command == "submit" or desired(unit) == submission.STATES[command]
        starts_again = any(map(verdicts.is_dead, states.get(unit["name"], ())))
        ending = ", nothing to do" if has_state and not starts_again else ""
        print(f"Found same Unit({unit['name']}) in Registry{ending}")


def _plan_submissions(
    client: Client, arguments: list[str], command: str, replace: bool, unsettled: Collection[str]
) -> list[Submission | _Unchanged]:
    """Return the units that a command must create or replace first. Nothing is written.

    Raises:
        FleetError: a unit cannot be found, or its file is invalid.
    """
    template_of = {name: _template(name) for name in map(units.from_argument, arguments)}
    valid_names = [name for name in template_of if template_of[name] is not None]
    known = dict(client.cache.units(valid_names))
    # A unit that the registry lacks, such as `web@1.service`, may be made from its template there.
    # So read those templates too. A unit without a template is in `known` already.
    templates = {template_of[name] or name for name, unit in known.items() if unit is None}
    known.update(client.cache.units(templates - known.keys()))
    plans = [
        _plan_submission(known, argument, command, replace, unsettled)
        for argument in dict.fromkeys(arguments)
    ]
    return [plan for plan in plans if plan is not None]


def _template(name: str) -> str | None:
    """Return the name of a unit's template, or "" if the unit has none.

    Return None for an invalid name. `_plan_submission` reports that error later.
    """
    try:
        return units.check_name(name).template
    except units.UnitError:
        return None


def _plan_submission(
    known: _Known, argument: str, command: str, replace: bool, unsettled: Collection[str]
) -> Submission | _Unchanged | None:
    """Return what one argument calls for, or None if the registry's unit stays as it is."""
    name = units.from_argument(argument)
    parts = _checked(name)
    if parts.is_template and command != "submit":
        message = f'cannot activate template "{name}"'
        example = f"--replace '{parts.prefix}@*'" if replace else f"{parts.prefix}@1.{parts.type}"
        raise FleetError(message, command=f"fleetctl {command} {example}")
    existing = known[name]
    local = next(_local_files(Path(argument).parent / name, parts), None)
    if existing is None:
        return Submission(name, _new_contents(known, parts, local, replace), None)
    if local is None:
        if replace:
            raise FleetError(f"unable to find {name} or its template on the filesystem")
        return None
    same = local.contents == unit_contents(existing)
    if not replace:
        if not same:
            _warn_differs(name, local)
        return None
    state = existing.get("desiredState", "inactive")
    if same and name not in unsettled:
        return _Unchanged(existing)
    if state in _REPLACEABLE[command]:
        return Submission(name, local.contents, existing)
    message = f"Warning: can not replace Unit({name}) in state '{state}'"
    print(f"{message}, use the appropriate command", file=sys.stderr)
    return None


def _new_contents(known: _Known, name: units.Name, local: _LocalFile | None, replace: bool) -> str:
    """Return the contents for a unit that is not in the registry yet.

    For `web@1.service`, the first of these sources that exists is used:

    1. The local file `web@1.service`.
    2. With `replace`, the local file `web@.service`.
    3. The template `web@.service` in the registry.
    4. The local file `web@.service`.
    """
    is_local_template = bool(local and local.kind)
    if local and (not is_local_template or replace):
        return local.contents
    template = known[name.template] if name.instance else None
    if template:
        if local and local.contents != unit_contents(template):
            _warn_differs(name.template, local)
        return unit_contents(template)
    if local:
        return local.contents
    what = f"template Unit({name.template})" if name.instance else f"Unit({name.full})"
    raise FleetError(f"unable to find {what} in Registry or on filesystem")


def _warn_differs(name: str, local: _LocalFile) -> None:
    differs = f"Unit {name} in registry differs from local {local.kind}unit file {local.path}"
    print(f"WARNING: {differs}. Add --replace to override.", file=sys.stderr)


def _checked(name: str) -> units.Name:
    try:
        return units.check_name(name)
    except units.UnitError as error:
        shown = name if name.isprintable() and name else ascii(name)
        raise FleetError(f"{shown}: {error.message}", error.hint) from error


def _local_files(path: Path, name: units.Name) -> Iterator[_LocalFile]:
    """Yield the unit's local file, then its template from the same directory, if they exist."""
    for file, kind in ((path, ""), (path.with_name(name.template or path.name), "template ")):
        if file.exists():
            yield _LocalFile(file, _read(file, name.full), kind)


def _read(path: Path, name: str) -> str:
    """Read and normalize a unit file, and print warnings. Raises FleetError if it is invalid."""
    try:
        with path.open("rb") as file:
            data = file.read(MAX_FILE_BYTES + 1)
        if len(data) > MAX_FILE_BYTES:
            raise FleetError(f"{path}: unit file is larger than {mebibytes(MAX_FILE_BYTES)}")
    except OSError as error:
        raise FleetError(f"{path}: cannot be read: {error.strerror}") from error
    try:
        unit = units.unit(name, textfile.decode(data, str(path), FleetError), source=True)
    except units.UnitError as error:
        where = f"{path}:{error.line}" if error.line else str(path)
        raise FleetError(f"{where}: {error.message}", error.hint) from error
    for warning in units.lint(units.parse(unit.contents)):
        print(f"WARNING: Unit {name}: {warning}", file=sys.stderr)
    if advice := etcdctl_hint.hint(unit.contents, _environment_file):
        print(f"WARNING: Unit {name}: {advice}", file=sys.stderr)
    return unit.contents


def _environment_file(path: str) -> str | None:
    """Return this machine's copy of a file that the cluster's machines probably share, or None."""
    if path in etcdctl_hint.ADDRESS_FILES:
        with suppress(OSError):
            return Path(path).read_text(errors="replace")
    return None


def _expand(
    client: Client, arguments: Sequence[str], replacing: bool
) -> tuple[list[str], list[str]]:
    """Expand arguments to the paths of units, and to the paths of the templates to replace too.

    A glob such as `web@*` matches the units in the registry, and is ignored without `--replace`. A
    template that it matches is replaced only if there is a local file for that template.
    """
    paths: list[str] = []
    templates: list[str] = []
    for argument in arguments:
        if not is_pattern(argument):
            paths.append(argument)
        elif replacing:
            for unit in find(client, [argument], templates=True):
                path = Path(argument).with_name(unit["name"])
                if not is_template(unit):
                    paths.append(str(path))
                elif path.exists():
                    templates.append(str(path))
    if replacing:
        templates += _templates_of(client, paths)
    return paths, templates


def _templates_of(client: Client, paths: Sequence[str]) -> list[str]:
    """Return the local files of the templates that `--replace` replaces along with `paths`.

    For example, the registry has `web@.service`, `web@1` and `web@2`. If both instances are
    replaced from the local file `web@.service`, the registry's template is replaced too, so that a
    later `web@3` gets the same version. The template stays if only `web@1` is named, or if an
    instance has a local file of its own. A template that is itself among `paths` is not returned
    again.
    """
    files = dict[str, Path]()  # The local file of each template.
    from_template = set[str]()  # The named instances that get their contents from such a file.
    for path in map(Path, paths):
        name = units.from_argument(str(path))
        template = _template(name)
        if template and path.with_name(template).exists() and not path.with_name(name).exists():
            files[template] = path.with_name(template)
            from_template.add(name)
    if not files:
        return []
    # `other_units` has the registry's templates, and its instances that are not replaced from one.
    other_units = {unit["name"] for unit in client.units()} - from_template
    with_other_instances = {_template(name) for name in other_units - files.keys()}
    in_registry = files.keys() & other_units
    among_paths = set(map(units.from_argument, paths))
    wanted = in_registry - with_other_instances - among_paths
    return [str(files[template]) for template in sorted(wanted)]
