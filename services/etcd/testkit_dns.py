"""A name server on the loopback that knows SRV records."""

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
"""By name, with its last dot: `priority weight port target`, each; or `SERVFAIL`."""


@contextlib.contextmanager
def name_server(records: Records) -> Iterator[None]:
    """Whoever asks for a name in this process asks this one."""
    before = dns.resolver.default_resolver
    with socket.socket(socket.AF_INET, socket.SOCK_DGRAM) as listening:
        listening.bind(("127.0.0.1", 0))
        resolver = dns.resolver.Resolver(configure=False)
        resolver.nameservers, resolver.port = ["127.0.0.1"], listening.getsockname()[1]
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
        question, peer = listening.recvfrom(1 << 12)
        if not question:
            return
        query = dns.message.from_wire(question)
        answer = dns.message.make_response(query)
        answer.flags |= dns.flags.RA
        name = query.question[0].name
        found = records.get(name.to_text())
        if found == ("SERVFAIL",):
            answer.set_rcode(dns.rcode.SERVFAIL)
        elif found:
            answer.answer.append(dns.rrset.from_text(name, 60, "IN", "SRV", *found))
        else:
            answer.set_rcode(dns.rcode.NXDOMAIN)
        listening.sendto(answer.to_wire(), peer)
