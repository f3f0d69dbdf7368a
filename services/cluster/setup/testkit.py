"""Test helpers: seeds, foreign CAs, a machine's surroundings, and TLS handshakes in memory.

A foreign CA is one that fleet has not created.
"""

from __future__ import annotations

import ssl
import time
from contextlib import suppress
from dataclasses import dataclass, field, replace
from datetime import UTC, datetime, timedelta
from pathlib import Path
from typing import Any

import pytest
from cryptography import x509
from cryptography.hazmat.primitives import hashes
from cryptography.hazmat.primitives.asymmetric import ed25519

from services.cluster.ca import certificates
from services.cluster.ca.issuer import new_ca
from services.cluster.ca.seed import MemberSeed
from services.cluster.setup.etcd_api import (
    LOOPBACK,
    CertificateError,
    Etcd,
    Member,
    MembershipError,
    UnreachableError,
)
from services.fleet import interfaces
from services.lib.certificates import pki

MACHINE = "a" * 32
MEMBERS = ("192.0.2.1", "192.0.2.2", "192.0.2.3")


def member_seed(**fields: Any) -> MemberSeed:
    authority = new_ca("prod", time.time())
    ca = {"authority": authority.encode(), "bundle": authority.certificate}
    return MemberSeed(**{"name": "prod", "members": MEMBERS, **ca, **fields})


def on_machine(monkeypatch: pytest.MonkeyPatch, *addresses: str, **platform: str) -> None:
    """Pretend to be a machine with these addresses.

    They also serve, in their order, as the source addresses of its connections to other hosts.
    `platform` has the addresses that the cloud platform reports for the machine.
    """
    monkeypatch.setattr(interfaces, "_interface_addresses", lambda: list(addresses))
    monkeypatch.setattr(interfaces, "_platform_addresses", lambda: platform)
    monkeypatch.setattr(interfaces, "sources", lambda hosts: list(addresses[: len(hosts)]))
    monkeypatch.setattr(certificates, "share_key_with_etcd", lambda paths: None)


def foreign_ca(
    key: pki.PrivateKey,
    name: str = "company",
    *,
    issuer: tuple[str, pki.PrivateKey] | None = None,
    ca: bool = True,
    path_length: int | None = None,
    days: int = 30,
) -> str:
    """Return a CA certificate without key identifiers or a key usage."""
    issuer_name, signer = issuer or (name, key)
    now = datetime.now(UTC)
    builder = x509.CertificateBuilder(
        issuer_name=x509.Name.from_rfc4514_string(f"CN={issuer_name}"),
        subject_name=x509.Name.from_rfc4514_string(f"CN={name}"),
        public_key=key.public_key(),
        serial_number=x509.random_serial_number(),
        not_valid_before=now - timedelta(days=10),
        not_valid_after=now + timedelta(days=days),
    ).add_extension(x509.BasicConstraints(ca, path_length), critical=True)
    digest = None if isinstance(signer, ed25519.Ed25519PrivateKey) else hashes.SHA256()
    return pki.encode_certificates([builder.sign(signer, digest)])


def handshake(
    directory: Path, trusted: str, server: str, client: str, host: str = MEMBERS[0]
) -> None:
    """Run a handshake of mutual TLS. Raises ssl.SSLError.

    `server` and `client` are PEM texts, each with that side's certificate chain and private key.
    Both sides trust the CAs in `trusted`, and the client expects the server to be `host`.
    """
    there = ssl.MemoryBIO()
    back = ssl.MemoryBIO()
    contexts = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
    for context, text in zip(contexts, (server, client), strict=True):
        (directory / "own.pem").write_text(text)
        context.load_cert_chain(directory / "own.pem")
        context.load_verify_locations(cadata=trusted)
        context.verify_mode = ssl.CERT_REQUIRED
    accepting = contexts[0].wrap_bio(there, back, server_side=True)
    dialing = contexts[1].wrap_bio(back, there, server_hostname=host)
    for side in (dialing, accepting, dialing):
        with suppress(ssl.SSLWantReadError):
            side.do_handshake()
    accepting.do_handshake()


@dataclass
class FakeMembers:
    """The etcd members of a cluster, behind the methods of `etcd_api.Etcd`.

    Attributes:
        up: the hosts where etcd runs.
        blank: the hosts that have no data, and answer the bootstrap probe.
        blocked: the hosts whose peer port this machine cannot reach.
        fleet_only: the hosts where fleetd responds.
        other_ca: the hosts with which the TLS handshake fails.
        changes: the changes of the membership so far, such as "add" and "promote".
        local: this machine's address, for which the loopback address stands.
    """

    entries: list[Member] = field(default_factory=list)
    up: set[str] = field(default_factory=set)
    blank: set[str] = field(default_factory=set)
    blocked: set[str] = field(default_factory=set)
    fleet_only: set[str] = field(default_factory=set)
    other_ca: set[str] = field(default_factory=set)
    keys: dict[str, bytes] = field(default_factory=dict)
    certificates: dict[str, str] = field(default_factory=dict)
    changes: list[str] = field(default_factory=list)
    local: str = ""
    last_id: int = 100

    def install(self, monkeypatch: pytest.MonkeyPatch) -> FakeMembers:
        reads = "members", "last_known_members", "check_fleet", "check_client_port", "get"
        for name in (
            *reads,
            "add_learner",
            "promote",
            "remove",
            "update",
            "certificate_at",
            "is_this_machine",
            "put_for",
            "connected_peers",
        ):
            method = getattr(self, f"_{name}")
            monkeypatch.setattr(
                Etcd, name, lambda etcd, *args, m=method: m(self._host(etcd), *args)
            )
        return self

    def found(self, *started: str) -> None:
        """Begin a cluster of `MEMBERS`, in which etcd has started on the hosts `started`."""
        self.up = set(started)
        self.entries = [
            Member(number, host, is_founder=True, has_started=host in started)
            for number, host in enumerate(MEMBERS, 1)
        ]

    def start(self, host: str) -> None:
        """Start a host's etcd, which catches up at once if there is a quorum."""
        self.up.add(host)
        if self.has_quorum:
            # `is_founder` only says that the entry has a name, which every started member has.
            self._change(host, is_founder=True, has_started=True)

    @property
    def voters(self) -> list[str]:
        return [entry.address for entry in self.entries if not entry.is_learner]

    @property
    def has_quorum(self) -> bool:
        return len(self.up.intersection(self.voters)) > len(self.voters) // 2

    def _host(self, etcd: Etcd) -> str:
        host = self.local if etcd.host == LOOPBACK else etcd.host
        if host in self.other_ca:
            raise CertificateError("certificates")
        return host

    def _members(self, host: str) -> list[Member]:
        if host not in self.up or not self.has_quorum:
            raise UnreachableError(host)
        if host not in self.voters:
            raise MembershipError("rpc not supported for learner")
        return list(self.entries)

    def _last_known_members(self, host: str) -> list[Member]:
        if host in self.blocked or host not in self.up | self.blank:
            raise UnreachableError(host)
        return list(self.entries) if host in self.up else []

    def _check_fleet(self, host: str) -> None:
        if host not in self.fleet_only:
            raise UnreachableError(host)

    def _check_client_port(self, host: str) -> None:
        if host not in self.up:
            raise UnreachableError(host)

    def _connected_peers(self, host: str) -> set[int]:
        return {entry.id for entry in self._members(host) if entry.address in self.up - {host}}

    def _certificate_at(self, host: str, _port: int) -> str:
        if host not in self.certificates:
            raise UnreachableError(host)
        return self.certificates[host]

    def _is_this_machine(self, host: str, _port: int) -> bool:
        return host == self.local

    def _put_for(self, host: str, key: str, value: bytes, _seconds: int) -> None:
        self._members(host)
        self.keys[key] = value

    def _add_learner(self, host: str, address: str) -> list[Member]:
        self.last_id += 1
        self.changes.append("add")
        self.entries.append(Member(self.last_id, address, is_learner=True))
        return self._members(host)

    def _promote(self, _host: str, member: Member) -> None:
        self.changes.append("promote")
        self._change(member.address, is_learner=False)

    def _remove(self, _host: str, member: Member) -> None:
        self.changes.append("remove")
        self.entries.remove(member)

    def _update(self, _host: str, member: Member, address: str) -> None:
        self.changes.append("update")
        self._change(member.address, address=address)

    def _get(self, _host: str, key: str) -> tuple[bytes, int] | None:
        return (self.keys[key], 1) if key in self.keys else None

    def _change(self, at: str, **fields: Any) -> None:
        self.entries = [replace(m, **fields) if m.address == at else m for m in self.entries]
