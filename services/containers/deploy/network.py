"""The addresses at which the hosts of a deployment reach each other. There is no I/O."""

from __future__ import annotations

from collections.abc import Mapping, Sequence
from typing import NamedTuple

from services.containers.api.errors import Conflict
from services.containers.deploy.description import Description, Instance, PortMapping
from services.containers.deploy.record import Record
from services.containers.deploy.survey import SurveyedHost
from services.containers.model.link import Link, is_ipv4


class Network(NamedTuple):
    """Finds the targets of links. The record's contacts have each machine's `link_address`."""

    record: Record
    machines: Mapping[str, SurveyedHost]
    wanted: Description

    def locate(self, source: Instance, target: Instance, port: PortMapping) -> tuple[str, int]:
        ports = self.wanted.components[target.component].mapped_ports
        bound = next(it.address for it in ports if it.internal == port.internal)
        return bound or self._address(source.on, target.on), port.external

    def followed(self, link: Link, was_on: str, now_on: str) -> Link:
        """Return a hand-made link that leads to the same service after both ends may have moved."""
        is_local = link.to_host == "localhost" or link.to_host.startswith("127.")
        named = (key for key in self.machines if link.to_host in self._names(key))
        old_machine = was_on if is_local else next(named, "")
        machine = old_machine
        port = link.to_port
        published = {
            (it.on, mapping.external): (it.id, mapping.internal)
            for it in self.record.deployed.instances
            for mapping in it.ports
        }
        service = published.get((old_machine, link.to_port))
        for instance in self.wanted.instances:
            for mapping in instance.ports:
                if (instance.id, mapping.internal) == service:
                    machine = instance.on
                    port = mapping.external
        if (machine, port) == (old_machine, link.to_port) and (was_on == now_on or not is_local):
            return link
        return link._replace(to_host=self._address(now_on, machine), to_port=port)

    def _names(self, key: str) -> set[str]:
        machine = self.machines[key]
        own = (str(interface.ip) for interface in machine.addresses)
        return {self.record.contacts[key].address, machine.host.name, *own}

    def _address(self, source: str, target: str) -> str:
        address = "localhost" if source == target else self.record.contacts[target].address
        if not address:
            one = self.machines[target].host
            other = self.machines[source].host
            raise Conflict(f"{one} has no IPv4 address that links on {other} could use")
        return address


def link_address(target: SurveyedHost, peers: Sequence[SurveyedHost], stored: str) -> str:
    """Return the name or address at which the `peers` reach a machine, or "" if it has none.

    The user's name for it may be `localhost`, an ssh alias or a tunnel, and then does not count.
    """
    own = [str(interface.ip) for interface in target.addresses]

    def works(name: str, others_too: bool) -> bool:
        answers = [[name] if is_ipv4(name) else peer.resolved.get(name, ()) for peer in peers]
        found = {address for answer in answers for address in answer}
        usable = all(answers) and not any(address.startswith("127.") for address in found)
        return bool(name) and usable and (others_too or found.issubset(own))

    # An address that is not the machine's own may lead to it through NAT, if the user has typed it.
    typed = "" if target.host.is_local else target.host.name
    for name, others_too in ((stored, stored == typed), (typed, not target.host.port)):
        if works(name, others_too):
            return name
    theirs = [interface for peer in peers for interface in peer.addresses]
    unique = [it for it in target.addresses if all(it.ip != other.ip for other in theirs)]
    unique.sort(key=lambda it: not any(other.ip in it.network for other in theirs))
    return str(unique[0].ip) if unique else ""
