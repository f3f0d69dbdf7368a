"""Discovery of etcd endpoints through DNS SRV records (RFC 2782)."""

from __future__ import annotations

from typing import NamedTuple

from services.lib.errors import StrakeError


class SrvError(StrakeError):
    """The domain has no SRV records for etcd, or the DNS query failed."""


class Record(NamedTuple):
    """An SRV record, with its target and port as a URL."""

    url: str
    priority: int
    weight: int


def find_urls(domain: str, service: str, suffix: str = "") -> tuple[str, ...]:
    """Return the URLs of `find_records`. Raises SrvError."""
    return tuple(record.url for record in find_records(domain, service, suffix))


def find_records(domain: str, service: str, suffix: str = "") -> tuple[Record, ...]:
    """Return the records of a domain's `etcd-client` or `etcd-server` service.

    https URLs come first. URLs with the same scheme are sorted by SRV priority and weight.

    Raises:
        SrvError: no records were found.
    """
    # Imported lazily: dnspython is rarely needed and slow to import.
    from dns.exception import DNSException, Timeout
    from dns.resolver import NXDOMAIN, NoAnswer, resolve

    found: list[Record] = []
    causes: list[str] = []
    dashed_suffix = f"-{suffix}" if suffix else ""
    for scheme, kind in (("https", f"{service}-ssl"), ("http", service)):
        name = f"_{kind}{dashed_suffix}._tcp.{domain.rstrip('.')}"
        try:
            answers = resolve(f"{name}.", "SRV")
        except (NXDOMAIN, NoAnswer):
            causes.append(f"no record for {name}")
            continue
        except DNSException as error:
            reason = "the query timed out" if isinstance(error, Timeout) else str(error)
            causes.append(f"{name}: {reason}")
            continue
        for record in sorted(answers, key=lambda srv: (srv.priority, -srv.weight, srv.target)):
            host = record.target.to_text(omit_final_dot=True)
            if host != ".":  # the target "." means that the service is not available
                url = f"{scheme}://{host}:{record.port}"
                found.append(Record(url, record.priority, record.weight))
    if not found:
        raise SrvError(f"error querying DNS SRV records for {domain}", "; ".join(causes))
    return tuple(found)
