"""A mock DNS server on the loopback interface that serves SRV records."""

from __future__ import annotations

import contextlib
import socket
import threading
from collections.abc import Iterator, Mapping

import dns.flags
import dns.message
import dns.rcode
import dns.resolver
import dns.rrset

Records = Mapping[str, tuple[str, ...]]
"""Maps a name with its trailing dot to `priority weight port target` rows, or to `SERVFAIL`."""


@contextlib.contextmanager
def name_server(records: Records) -> Iterator[None]:
    """Serve `records`, and point this process's default dnspython resolver at the mock."""
    before = dns.resolver.default_resolver
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listening:
        listening.bind(("127.0.0.1", 0))
        resolver = dns.resolver.Resolver(configure=False)
        resolver.nameservers = ["127.0.0.1"]
        resolver.port = listening.getsockname()[1]
        dns.resolver.default_resolver = resolver
        thread = threading.Thread(target=_serve, args=(listening, records))
        thread.start()
        try:
            yield
        finally:
            dns.resolver.default_resolver = before
            with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as last:
                last.sendto(b"", listening.getsockname())
            thread.join()


def _serve(listening: socket.socket, records: Records) -> None:
    while True:
        packet, peer = listening.recvfrom(1 << 12)
        if not packet:
            return
        query = dns.message.from_wire(packet)
        response = dns.message.make_response(query)
        response.flags |= dns.flags.RA
        name = query.question[0].name
        found = records.get(name.to_text())
        if found == ("SERVFAIL",):
            response.set_rcode(dns.rcode.SERVFAIL)
        elif found:
            response.answer.append(dns.rrset.from_text(name, 60, "IN", "SRV", *found))
        else:
            response.set_rcode(dns.rcode.NXDOMAIN)
        listening.sendto(response.to_wire(), peer)
