"""The state of a unit on a machine, and its two JSON formats: the registry's and the API's.

To add a field, declare it in `UnitState` with `_detail`. The agent, the registry, the API and its
client then all carry it.

Different versions of fleetd share the registry. Version 1 rejects a state that has an unknown key
at its top level, so every newer field is a *detail*, which is stored in the object `used.details`.
The API sends details at the top level. Both formats omit a detail that has its default value.

Each machine writes its own states and is not trusted, so decoding validates them. It ignores
unknown keys.
"""

from __future__ import annotations

from collections.abc import Callable, Mapping
from dataclasses import dataclass, field, fields
from typing import Any, NamedTuple, TypeVar

from services.fleet.model import MAX_AMOUNT, Health, Outcome, Resources
from services.lib.text.controls import blank_controls

T = TypeVar("T")
Json = dict[str, Any]

_MAX_TIME = 1e11
_NOTHING = Resources()
_OUTCOMES = {outcome.value: outcome for outcome in Outcome}
_HEALTHS = {health.value: health for health in Health}


def checked_time(value: float) -> float:
    """Return a Unix time that a machine has sent. Raises ValueError or TypeError."""
    if not 0 <= value < _MAX_TIME:
        raise ValueError("a time is out of range")
    return value


def _count(value: int) -> int:
    if not 0 <= value < MAX_AMOUNT:
        raise ValueError("a count is out of range")
    return value


def _outcome(value: str) -> Outcome:
    return _OUTCOMES.get(value, Outcome.NONE)


def _health(value: str) -> Health:
    return _HEALTHS.get(value, Health.OK)


def _texts(values: list[str]) -> tuple[str, ...]:
    return tuple(map(blank_controls, values))


def _detail(default: T, decode: Callable[[Any], T], api_name: str = "") -> T:
    """Declare a field that is stored under its own name. Without `api_name`, it is not sent."""
    return field(default=default, metadata={"decode": decode, "api_name": api_name})


@dataclass(frozen=True, slots=True)
class UnitState:
    """The systemd state of a unit on one machine, as reported by the agent."""

    name: str
    machine: str
    hash: str
    load: str = ""
    active: str = ""
    sub: str = ""
    since: float = 0.0
    """The Unix time of the last start, or 0 if the unit was never started or is being stopped."""
    used: Resources = _NOTHING
    """The measured resource usage, rounded to coarse steps."""
    outcome: Outcome = _detail(Outcome.NONE, _outcome, "outcome")
    cause: str = _detail("", blank_controls, "cause")
    """Why the unit is not running normally. Every interface shows this same text."""
    restarts: int = _detail(0, _count, "restarts")
    """The number of recent automatic restarts by systemd."""
    health: Health = _detail(Health.OK, _health, "health")
    address: str = _detail("", blank_controls)
    """The IP address at which the unit serves clients. If it is empty, that is the machine's."""
    ports: tuple[str, ...] = _detail((), _texts)
    """The ports at that address, such as `http:80/tcp` and `7000/udp`."""
    last_run: float = _detail(0.0, checked_time)
    """For a calendar timer, the Unix time at which its last completed run began."""
    has_volumes: bool | None = _detail(None, bool, "hasVolumes")
    """Whether the machine keeps volumes that the unit's image declares. None if it has not looked.

    It looks only for a unit with `Data.AS_IMAGE`, and a machine of base 2027-01-04 never does. The
    API sends only True.
    """
    knows_since: bool = True
    """Whether `since` is known. The API of fleet 1.0 does not send it."""

    def to_registry(self) -> Json:
        """Return the value of the state's key. The key itself has the unit and the machine."""
        stored: Json = {
            "hash": self.hash,
            "load": self.load,
            "active": self.active,
            "sub": self.sub,
        }
        if self.since:
            stored["since"] = self.since
        used = self.used.to_json()
        for detail in _DETAILS:
            value = getattr(self, detail.name)
            if value != detail.default:
                used.setdefault("details", {})[detail.name] = value
        if used:
            stored["used"] = used
        return stored

    @classmethod
    def from_registry(cls, name: str, machine: str, stored: Mapping[str, Any]) -> UnitState:
        """Decode `to_registry`. Raises ValueError, KeyError, TypeError or AttributeError."""
        digest = stored["hash"]
        load = stored.get("load", "")
        active = stored.get("active", "")
        sub = stored.get("sub", "")
        if not name or "/" in name or not (name + digest + load + active + sub).isprintable():
            raise ValueError("a name has invalid characters")
        since = checked_time(stored.get("since", 0.0))
        used = stored.get("used")
        if not used:
            return cls(name, machine, digest, load, active, sub, since)
        resources = Resources.from_json(used)
        details = _decoded(used.get("details") or {}, _STORED_DETAILS)
        return cls(name, machine, digest, load, active, sub, since, resources, **details)

    def to_api(self) -> Json:
        """Return the API's object. It has `since` even if that is 0, but no other empty field."""
        sent = {
            "name": self.name,
            "hash": self.hash,
            "machineID": self.machine,
            "systemdLoadState": self.load,
            "systemdActiveState": self.active,
            "systemdSubState": self.sub,
            "used": self.used.to_json(),
            **{key: getattr(self, detail.name) for key, detail in _SENT_DETAILS.items()},
        }
        return {"since": self.since} | {key: value for key, value in sent.items() if value}

    @classmethod
    def from_api(cls, sent: Mapping[str, Any]) -> UnitState:
        """Decode `to_api`, or an object from fleet 1.0."""
        return cls(
            name=sent["name"],
            machine=sent.get("machineID", ""),
            hash=sent.get("hash", ""),
            load=sent.get("systemdLoadState", ""),
            active=sent.get("systemdActiveState", ""),
            sub=sent.get("systemdSubState", ""),
            since=sent.get("since", 0.0),
            used=Resources.from_json(sent.get("used", {})),
            knows_since="since" in sent,
            **_decoded(sent, _SENT_DETAILS),
        )


class _Detail(NamedTuple):
    name: str
    default: object
    decode: Callable[[Any], object]
    api_name: str


_DETAILS = tuple(
    _Detail(declared.name, declared.default, **declared.metadata)
    for declared in fields(UnitState)
    if declared.metadata
)
_STORED_DETAILS = {detail.name: detail for detail in _DETAILS}
_SENT_DETAILS = {detail.api_name: detail for detail in _DETAILS if detail.api_name}


def _decoded(encoded: Mapping[str, Any], details: Mapping[str, _Detail]) -> Json:
    """Return the details in a JSON object, by field name. `details` has them by their JSON keys."""
    return {
        details[key].name: details[key].decode(value)
        for key, value in encoded.items()
        if key in details
    }
