"""Keep two commands from changing one deployment at the same time."""

from __future__ import annotations

import os
import threading
from collections.abc import Iterator, Mapping
from contextlib import contextmanager

from services.containers.api.interrupts import uninterrupted
from services.containers.client import Client, Host

LEASE_S = 20
"""A host ends a lease that is not renewed for this long, so a killed command blocks nobody."""


@contextmanager
def held(client: Client, name: str, serials: Mapping[Host, int]) -> Iterator[None]:
    """Hold a lease on each host, provided that its record still has the given serial number.

    Leases are taken in the order of `serials`. All commands must use the same order, so that two of
    them cannot each get some of the leases, and both fail.
    """
    path = f"/deployment/{name}/lease"
    token = os.urandom(16).hex()
    done = threading.Event()
    renewals: dict[Host, threading.Thread] = {}

    def take(host: Host) -> None:
        client.request(host, "PUT", path, {"Token": token, "Serial": serials[host]})

    def renew(host: Host) -> None:
        while not done.wait(LEASE_S / 4):
            # `each` does not raise a host's error. If a host is away, the change itself will fail.
            client.each([host], take)

    def release(host: Host) -> None:
        if renewals[host].is_alive():
            renewals[host].join()  # A renewal that is under way would take the lease again.
        client.request(host, "DELETE", path, query={"token": token})

    try:
        for host in serials:
            take(host)
            renewals[host] = threading.Thread(target=renew, args=[host], daemon=True)
            renewals[host].start()
        yield
    finally:
        done.set()
        with uninterrupted():
            client.each(list(renewals), release)
