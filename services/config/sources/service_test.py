"""Tests each cloud's provider against a mock metadata service, with injected faults."""

from __future__ import annotations

import re

import pytest

from services.config.sources import azure, digitalocean, ec2, gce, hetzner, openstack, vultr
from services.config.sources.client import Client, Provider, run_provider
from services.config.sources.metadata import Metadata, SourceError
from tests.harness.mocks.clouds import CLOUDS, SSH_KEY, Fault, Instance, serve_metadata

GIVEN = Instance()
SOURCES = {
    "azure": azure.provider,
    "digitalocean": digitalocean.provider,
    "ec2": ec2.provider,
    "gce": gce.provider,
    "hetzner": hetzner.provider,
    "openstack": openstack.provider,
    "vultr": vultr.provider,
}
RETRYABLE = (
    Fault.NONE,
    Fault.UNAVAILABLE,
    Fault.SERVER_ERROR,
    Fault.THROTTLED,
    Fault.SLOW,
    Fault.CHUNKED,
)


class Clock:
    """A fake clock that advances only in `sleep`."""

    def __init__(self) -> None:
        self.time = 0.0

    def now(self) -> float:
        return self.time

    def sleep(self, seconds: float) -> None:
        self.time += seconds


def client(url: str, timeout: float = 5.0) -> tuple[Client, Clock]:
    clock = Clock()
    return Client((url,), timeout=timeout, now=clock.now, sleep=clock.sleep), clock


def query(provider: Provider, url: str, timeout: float = 5.0) -> Metadata:
    return run_provider(provider, client(url, timeout)[0])


def test_every_mock_cloud_is_covered() -> None:
    assert SOURCES.keys() == CLOUDS.keys()


@pytest.mark.parametrize("name", SOURCES)
@pytest.mark.parametrize("fault", [*RETRYABLE, Fault.TRUNCATED, Fault.STUCK], ids=str)
def test_metadata_is_complete_despite_transient_faults(name: str, fault: Fault) -> None:
    with serve_metadata(CLOUDS[name], GIVEN, fault, delay=0.01) as service:
        metadata = query(SOURCES[name](), service.url)
    assert (metadata.platform, metadata.complete, metadata.notes) == (name, True, ())
    assert metadata.keys == GIVEN.keys
    assert metadata.user_data == GIVEN.user_data
    assert GIVEN.hostname.startswith(metadata.hostname)
    assert metadata.hostname
    assert metadata.instance_id
    assert metadata.addresses["private_ipv4"] == GIVEN.private_ipv4
    assert metadata.addresses["public_ipv4"] == GIVEN.public_ipv4


@pytest.mark.parametrize("name", SOURCES)
def test_all_ssh_keys_are_returned(name: str) -> None:
    keys = tuple(
        SSH_KEY.replace("GKJl owner", f"GKJ{letter} {letter}") for letter in "abcdefghijkl"
    )
    with serve_metadata(CLOUDS[name], Instance(keys=keys)) as service:
        assert query(SOURCES[name](), service.url).keys == keys


@pytest.mark.parametrize("name", SOURCES)
def test_empty_metadata_is_not_an_error(name: str) -> None:
    with serve_metadata(CLOUDS[name], fault=Fault.EMPTY) as service:
        metadata = query(SOURCES[name](), service.url)
    assert (metadata.keys, metadata.user_data, metadata.complete) == ((), None, True)
    assert metadata.hostname


@pytest.mark.parametrize("name", SOURCES)
@pytest.mark.parametrize(
    ("fault", "expected"),
    [
        pytest.param(
            Fault.UNREACHABLE, "did not respond within 300 s: .*refused", id="connection refused"
        ),
        pytest.param(Fault.FORBIDDEN, "403 Forbidden", id="switched off"),
        pytest.param(Fault.ENDLESS, "larger than", id="an endless response"),
    ],
)
def test_failing_service_is_reported(name: str, fault: Fault, expected: str) -> None:
    with serve_metadata(CLOUDS[name], GIVEN, fault) as service:
        metadata = query(SOURCES[name](), service.url)
    assert (metadata.platform, metadata.complete, metadata.keys) == (name, False, ())
    assert re.search(expected, metadata.notes[0])


def test_reports_ready_to_azure() -> None:
    with serve_metadata(CLOUDS["azure"], GIVEN, Fault.UNAVAILABLE) as service:
        azure.report_ready(client(service.url)[0])
    report = service.requests[-1]
    assert (report.method, report.query) == ("POST", "comp=health")
    assert b"<GoalStateIncarnation>2</GoalStateIncarnation>" in report.body
    assert b"fbb84507-46cd-4f4e-bd78-a2edaa9d059b._trial" in report.body


def test_azure_rejects_the_report() -> None:
    with (
        serve_metadata(CLOUDS["azure"], GIVEN, Fault.FORBIDDEN) as service,
        pytest.raises(SourceError, match="403"),
    ):
        azure.report_ready(client(service.url)[0])
