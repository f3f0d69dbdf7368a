"""The cluster's DNS zone: which names exist, and what they resolve to. There is no I/O.

    SERVICE                       every copy of a unit, or of all instances of a template
    INSTANCE.SERVICE              every copy of one instance
    MACHINE.[INSTANCE.]SERVICE    the copy on one machine. This is the target of SRV records
    _PORT._PROTOCOL.any of them   SRV records for one port, by its name or its number (RFC 2782)
    _SERVICE._PROTOCOL            SRV records for all ports of a service with that protocol

The first three have address records, and SRV records for all ports. For `web@1.service` with the
port `http:80/tcp`, on a machine whose ID begins with 3f2a9c1b, the names are `web`, `1.web` and
`3f2a9c1b.1.web`, then `_http._tcp.web`, `_80._tcp.1.web` and so on, and `_web._tcp`.
"""

from __future__ import annotations

import random
import socket
import struct
from collections.abc import Callable, Iterator, Sequence
from itertools import islice
from typing import TypeVar

from services.cluster.dns.records import Record
from services.cluster.dns.wire import Answer, Code, Name, ResourceRecord, Type, encode_name
from services.fleet.unit.discovery import Port

T = TypeVar("T")

MAX_ANSWERS = 1000
"""A name with more copies or ports resolves to a random sample of them."""
_PROTOCOLS = {"_tcp": "tcp", "_udp": "udp"}
_PRIORITY = 10
_WEIGHT = 10
_SOA_NUMBERS = struct.pack("!5I", 1, 3600, 600, 86400, 0)
"""The serial number, the timers of secondary servers, and the TTL of negative answers."""


class Zone:
    """A set of records under a domain."""

    def __init__(self, domain: str) -> None:
        self.domain = domain
        self.is_loaded = False
        """Whether the records are known. Until then, the zone does not deny that a name exists."""
        self._origin = _name(domain)
        self._services: dict[str, dict[str, Record]] = {}
        self._server = encode_name((b"localhost",))
        soa = self._server + encode_name((b"hostmaster", *self._origin)) + _SOA_NUMBERS
        self._soa = ResourceRecord(self._origin, Type.SOA, soa)

    def __iter__(self) -> Iterator[Record]:
        return (record for records in self._services.values() for record in records.values())

    def get(self, key: str) -> Record | None:
        return self._services.get(_service(key), {}).get(key)

    def put(self, record: Record) -> None:
        self._services.setdefault(record.service, {})[record.key] = record

    def delete(self, key: str) -> None:
        """Remove the record with this key, if there is one."""
        service = _service(key)
        if self._services.get(service, {}).pop(key, None) and not self._services[service]:
            del self._services[service]

    def look_up(self, name: Name, type_: int) -> Answer:
        """Answer a question."""
        if name[-len(self._origin) :] != self._origin:
            return self._look_up_outside(name)
        labels = [label.decode("latin-1") for label in name[: -len(self._origin)]]
        if not labels:
            apex = self._soa, ResourceRecord(name, Type.NS, self._server)
            return self._existing([record for record in apex if type_ in (record.type, Type.ANY)])
        if not self.is_loaded:
            return Answer(Code.SERVFAIL)
        if any(label in _PROTOCOLS for label in labels[:2]):
            return self._look_up_port(name, labels, type_)
        return self._look_up_service(name, labels, type_)

    def _look_up_outside(self, name: Name) -> Answer:
        # The name is outside the zone. A client may have appended its search domain, as in
        # `db.cluster.internal.example.com`. That gets NXDOMAIN, and any other name is refused.
        is_ours = any(name[at:][: len(self._origin)] == self._origin for at in range(len(name)))
        return Answer(Code.NXDOMAIN if is_ours else Code.REFUSED)

    def _look_up_service(self, name: Name, labels: list[str], type_: int) -> Answer:
        copies = self._copies(labels)
        if not copies:
            return Answer(Code.NXDOMAIN, authority=(self._soa,))
        if type_ == Type.SRV:
            return self._srv_answer(name, copies, lambda _: True)
        addresses = _sample(list({copy.address for copy in copies}))
        records = (_address_record(name, address) for address in addresses)
        return self._existing([record for record in records if type_ in (record.type, Type.ANY)])

    def _look_up_port(self, name: Name, labels: list[str], type_: int) -> Answer:
        """Answer for a name that has a protocol as its first or second label.

        `prefix` is the label before the protocol, and `rest` has the labels after the protocol:

            _http._tcp.web  both: the TCP port `http` of `web`. A number, such as `_80`, works too
            _web._tcp       only `prefix`: all TCP ports of `web`
            _tcp.web        only `rest`: no records, but the name exists if `web` has a TCP port
            _tcp            neither: no records, but the name always exists
        """
        prefix = "" if labels[0] in _PROTOCOLS else labels.pop(0)
        protocol, *rest = labels
        if not (prefix or rest):
            return self._existing(())
        if prefix and not prefix.startswith("_"):  # as in `http._tcp.web`
            return Answer(Code.NXDOMAIN, authority=(self._soa,))
        names_one_port = bool(prefix and rest)

        def matches(port: Port) -> bool:
            # A port without a name is compared as `_0`, so that a bare `_` does not match it.
            spellings = f"_{port.number}", f"_{port.name or 0}"
            is_selected = not names_one_port or prefix in spellings
            return is_selected and port.protocol == _PROTOCOLS[protocol]

        copies = self._copies(rest or [prefix.removeprefix("_")])
        copies = [copy for copy in copies if any(map(matches, copy.ports))]
        if not copies:
            return Answer(Code.NXDOMAIN, authority=(self._soa,))
        # `_tcp.SERVICE` has no records, but it exists because names below it do (RFC 8020).
        if not prefix or type_ not in (Type.SRV, Type.ANY):
            return self._existing(())
        return self._srv_answer(name, copies, matches)

    def _copies(self, labels: Sequence[str]) -> list[Record]:
        """Return the records that a name selects, given as its labels without the domain."""
        records = self._services.get(labels[-1], {}).values()
        if len(labels) == 1:
            return list(records)
        # A label may contain a dot. The single label `a.b` must not match the two labels a and b.
        if any("." in label for label in labels):
            return []
        name = ".".join(labels)
        # A copy's `name` is like `1.web`, and its `target` is like `3f2a9c1b.1.web`.
        return [
            copy
            for copy in records
            if copy.name == name or (name.endswith(copy.name) and copy.target == name)
        ]

    def _srv_answer(
        self, name: Name, copies: list[Record], wanted: Callable[[Port], bool]
    ) -> Answer:
        """Return SRV records, with the addresses of their targets as additional records."""
        pairs = ((copy, port) for copy in _sample(copies) for port in copy.ports if wanted(port))
        records: dict[ResourceRecord, None] = {}
        additional: dict[ResourceRecord, None] = {}
        for copy, port in islice(pairs, MAX_ANSWERS):
            target = *_name(copy.target), *self._origin
            data = struct.pack("!3H", _PRIORITY, _WEIGHT, port.number) + encode_name(target)
            records[ResourceRecord(name, Type.SRV, data)] = None
            additional[_address_record(target, copy.address)] = None
        return (
            Answer(records=list(records), additional=list(additional))
            if records
            else self._existing(())
        )

    def _existing(self, records: Sequence[ResourceRecord]) -> Answer:
        """Answer for a name that exists. Without records, that is NODATA (RFC 2308)."""
        return Answer(records=records, authority=() if records else (self._soa,))


def _service(key: str) -> str:
    """Return SERVICE from a record's key, which is `services/SERVICE/UNIT:MACHINE`."""
    return key.partition("/")[2].partition("/")[0]


def _name(text: str) -> Name:
    return tuple(text.encode().split(b"."))


def _sample(items: list[T]) -> list[T]:
    """Return items in random order, so that clients spread over them."""
    return random.sample(items, min(len(items), MAX_ANSWERS))


def _address_record(name: Name, address: str) -> ResourceRecord:
    if ":" in address:
        return ResourceRecord(name, Type.AAAA, socket.inet_pton(socket.AF_INET6, address))
    return ResourceRecord(name, Type.A, socket.inet_aton(address))
