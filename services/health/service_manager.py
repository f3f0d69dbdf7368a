"""Asks the system's or a user's systemd about units, and caches the responses for one report."""

from __future__ import annotations

from collections.abc import Callable, Iterable, Mapping
from typing import NamedTuple

from services.health import unit_list
from services.lib.errors import StrakeError
from services.lib.systemd import systemctl

Properties = Mapping[str, str]

TIMEOUT_S = 10
_PROPERTIES = """
    Id LoadState ActiveState SubState Job Type NotifyAccess RemainAfterExit Result NRestarts
    ExecMainCode ExecMainStatus EnvironmentFiles TimersMonotonic LastTriggerUSecMonotonic
    After Wants Requires Requisite BindsTo PartOf StopPropagatedFrom Triggers TriggeredBy
    ConditionResult ConditionTimestampMonotonic AssertResult AssertTimestampMonotonic
    InactiveExitTimestampMonotonic ActiveExitTimestampMonotonic InactiveEnterTimestampMonotonic
    ExecMainExitTimestampMonotonic
""".split()


class ListedUnit(NamedTuple):
    """The state of a unit in `systemctl list-units`, such as `active` and `running`."""

    active: str
    sub: str


def _ask_system(*words: str) -> str:
    """Run systemctl with `words`, and return its output.

    The command may have started `systemctl list-units` early, to save time. Its output is then used
    for the first request for that list.
    """
    try:
        if words == unit_list.WORDS and (listed := unit_list.take(TIMEOUT_S)) is not None:
            return listed
    except TimeoutError:
        raise StrakeError(f"systemctl timed out after {TIMEOUT_S} s") from None
    return systemctl.run(*words, timeout=TIMEOUT_S).text


class ServiceManager:
    """Asks systemd once for the list of units, and at most once about each unit.

    `ask` runs systemctl and returns its output. It raises StrakeError, and so do the methods.
    `user` is empty for the system's manager.
    """

    def __init__(
        self,
        ask: Callable[..., str] = _ask_system,
        user: str = "",
        extra_properties: Iterable[str] = (),
    ) -> None:
        self._properties = (*_PROPERTIES, *extra_properties)
        self.user = user
        self._ask = ask
        self._listed: dict[str, ListedUnit] | None = None
        self._failure: StrakeError | None = None
        self._shown: dict[str, Properties] = {}

    @property
    def listed(self) -> Mapping[str, ListedUnit]:
        """The units that are not inactive, or have a job."""
        if self._failure is not None:
            raise self._failure  # Otherwise each further check would wait for the timeout again.
        if self._listed is None:
            try:
                rows = (line.split() for line in self._ask(*unit_list.WORDS).splitlines())
            except StrakeError as error:
                self._failure = error
                raise
            # The columns are UNIT, LOAD, ACTIVE, SUB and DESCRIPTION.
            self._listed = {
                row[0]: ListedUnit(active=row[2], sub=row[3]) for row in rows if len(row) > 3
            }
        return self._listed

    def active_units(self) -> frozenset[str]:
        """Return the units that are known to be active: none if systemd does not answer."""
        try:
            return frozenset(name for name, unit in self.listed.items() if unit.active == "active")
        except StrakeError:
            return frozenset()

    def state(self, name: str) -> str:
        """Return a unit's ActiveState. A name that is not listed, such as an alias, is inactive."""
        return self.listed[name].active if name in self.listed else "inactive"

    def load(self, names: Iterable[str]) -> None:
        """Get the properties of several units with one request."""
        if new := sorted(set(names) - self._shown.keys()):
            # `ask` takes only the arguments, so the name of the program is dropped.
            output = self._ask(*systemctl.show_command(new, self._properties)[1:])
            self._shown.update(systemctl.parse_show(new, output))

    def __getitem__(self, name: str) -> Properties:
        self.load([name])
        return self._shown.get(name, {})

    def related(self, name: str, *relations: str) -> list[str]:
        """Return the units that `name` lists in properties such as `Requires` and `Wants`."""
        return [
            # systemctl quotes a name that has a backslash.
            word.strip('"').replace("\\\\", "\\")
            for relation in relations
            for word in self[name].get(relation, "").split()
        ]

    def time(self, name: str, event: str) -> float:
        """Return the monotonic time of an event such as `ActiveExit`, or 0 if there was none."""
        return int(self[name].get(f"{event}TimestampMonotonic") or 0) / 1e6

    def command(self, verb: str, name: str) -> str:
        """Return the systemctl command that the owner would type."""
        if self.user:
            return f"systemctl --user {verb} {quoted(name)}"
        return f"{'' if verb == 'status' else 'sudo '}systemctl {verb} {quoted(name)}"


def quoted(unit: str) -> str:
    """Return the name of a unit as a word for the shell."""
    return f"'{unit}'" if "\\" in unit else unit
