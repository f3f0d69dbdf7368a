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
        """Return the address and the port at which `source` reaches a port of `target`."""
        ports = self.wanted.components[target.component].mapped_ports
        bound = next(mapped.address for mapped in ports if mapped.internal == port.internal)
        return bound or self._address(source.on, target.on), port.external

    def followed(self, link: Link, was_on: str, now_on: str) -> Link:
        """Return a hand-made link that leads to the same service after both ends may have moved.

        `was_on` and `now_on` are the old and the new machine of the container that has the link.
        For example, web-1 and db-1 are on host1, and the user has linked web-1 to localhost:4000,
        which db-1 publishes. If db-1 moves to port 4002 of host2, so does the link's target. If
        web-1 moves instead, the target becomes port 4000 at host1's address.
        """
        is_local = link.to_host == "localhost" or link.to_host.startswith("127.")
        named = (
            machine_id for machine_id in self.machines if link.to_host in self._names(machine_id)
        )
        old_machine = was_on if is_local else next(named, "")
        machine = old_machine
        port = link.to_port
        published = {
            (deployed.on, mapping.external): (deployed.id, mapping.internal)
            for deployed in self.record.deployed.instances
            for mapping in deployed.ports
        }
        linked_port = published.get((old_machine, link.to_port))
        for instance in self.wanted.instances:
            for mapping in instance.ports:
                if (instance.id, mapping.internal) == linked_port:
                    machine = instance.on
                    port = mapping.external
        target_stayed = (machine, port) == (old_machine, link.to_port)
        left_local_target = is_local and was_on != now_on
        if target_stayed and not left_local_target:
            return link
        return link._replace(to_host=self._address(now_on, machine), to_port=port)

    def _names(self, machine_id: str) -> set[str]:
        machine = self.machines[machine_id]
        own = (str(interface.ip) for interface in machine.addresses)
        return {self.record.contacts[machine_id].address, machine.host.name, *own}

    def _address(self, source: str, target: str) -> str:
        address = "localhost" if source == target else self.record.contacts[target].address
        if not address:
            target_host = self.machines[target].host
            source_host = self.machines[source].host
            raise Conflict(
                f"{target_host} has no IPv4 address that links on {source_host} could use"
            )
        return address


def link_address(target: SurveyedHost, peers: Sequence[SurveyedHost], stored: str) -> str:
    """Return the name or address at which the `peers` reach a machine, or "" if it has none.

    The first choice is `stored`, the address in the record. The second is the name that the user
    has typed, which is of no use if it is `localhost`, an ssh alias or a tunnel. The last is one of
    the machine's own IP addresses.
    """
    own = [str(interface.ip) for interface in target.addresses]

    def works(name: str, *, allow_nat: bool) -> bool:
        """Return whether each peer resolves a name to addresses that lead to the machine."""
        answers = [[name] if is_ipv4(name) else peer.resolved.get(name, ()) for peer in peers]
        resolved = {address for answer in answers for address in answer}
        usable = all(answers) and not any(address.startswith("127.") for address in resolved)
        return bool(name) and usable and (allow_nat or resolved.issubset(own))

    # An address that is not the machine's own may lead to it through NAT, if the user has typed it.
    # But one with an SSH port, such as 192.0.2.7:2222, may forward only that port.
    typed = "" if target.host.is_local else target.host.name
    if works(stored, allow_nat=stored == typed):
        return stored
    if works(typed, allow_nat=not target.host.port):
        return typed
    return _unique_address(target, peers)


def _unique_address(target: SurveyedHost, peers: Sequence[SurveyedHost]) -> str:
    """Return an address that no peer has too, if possible in a subnet with a peer, or ""."""
    peer_addresses = [interface for peer in peers for interface in peer.addresses]
    unique = [
        candidate
        for candidate in target.addresses
        if all(candidate.ip != other.ip for other in peer_addresses)
    ]
    unique.sort(
        key=lambda candidate: not any(other.ip in candidate.network for other in peer_addresses)
    )
    return str(unique[0].ip) if unique else ""
