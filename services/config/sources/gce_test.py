"""Tests for SSH key selection and user data on Google Compute Engine."""

from __future__ import annotations

import json

import pytest

from services.config.sources import gce
from services.config.sources.metadata import Metadata
from tests.harness.mocks.clouds import SSH_KEY

OTHER = SSH_KEY.replace("GKJl owner@laptop", "GKJm")
GOOGLE = 'owner:{} google-ssh {{"userName":"owner@example.com","expireOn":"{}"}}'


def collect(
    instance: dict[str, str] | None = None, project: dict[str, str] | None = None
) -> Metadata:
    provider = gce.provider()
    next(provider)
    levels = {"instance": {"attributes": instance or {}}, "project": {"attributes": project or {}}}
    with pytest.raises(StopIteration) as end:
        provider.send(json.dumps(levels).encode())
    result = end.value.value
    assert isinstance(result, Metadata)
    return result


@pytest.mark.parametrize(
    ("instance", "project", "keys"),
    [
        pytest.param(
            {"ssh-keys": f"a:{SSH_KEY}\nb:{OTHER}\n"}, {}, (SSH_KEY, OTHER), id="two users"
        ),
        pytest.param(
            {"ssh-keys": f"a:{SSH_KEY}"}, {"ssh-keys": f"b:{OTHER}"}, (SSH_KEY, OTHER), id="both"
        ),
        pytest.param(
            {"ssh-keys": f"a:{SSH_KEY}", "block-project-ssh-keys": "TRUE"},
            {"ssh-keys": f"b:{OTHER}"},
            (SSH_KEY,),
            id="the project's are blocked",
        ),
        pytest.param(
            {"block-project-ssh-keys": "false"},
            {"ssh-keys": f"b:{OTHER}"},
            (OTHER,),
            id="not blocked",
        ),
        pytest.param(
            {"sshKeys": f"a:{SSH_KEY}"},
            {"sshKeys": f"b:{OTHER}"},
            (SSH_KEY,),
            id="blocked the old way",
        ),
        pytest.param(
            {"ssh-keys": f"a:{SSH_KEY}\r\n\r\na:{SSH_KEY}\r\n"}, {}, (SSH_KEY,), id="Windows, twice"
        ),
        pytest.param(
            {"ssh-keys": f"a:no-pty {SSH_KEY}"}, {}, (f"no-pty {SSH_KEY}",), id="with options"
        ),
    ],
)
def test_keys_of_instance_and_project(
    instance: dict[str, str], project: dict[str, str], keys: tuple[str, ...]
) -> None:
    result = collect(instance, project)
    assert (result.keys, result.notes) == (keys, ())


@pytest.mark.parametrize("end", ["2028-11-08T19:30:47+0000", "2028-11-08T21:30:47+02:00"])
def test_expiring_key_gets_an_expiry_time_option(end: str) -> None:
    result = collect({"ssh-keys": GOOGLE.format(SSH_KEY, end)})
    assert result.keys == (f'expiry-time="20281108193047Z" {SSH_KEY}',)


@pytest.mark.parametrize(
    ("line", "expected"),
    [
        (SSH_KEY, "not in the format USER:KEY"),
        ("owner:ssh-rsa", "not an SSH key"),
        (GOOGLE.format(SSH_KEY, "tomorrow"), "without a valid expiry time"),
        (f"owner:{SSH_KEY} google-ssh", "without a valid expiry time"),
        (f"owner:{SSH_KEY} google-ssh {{", "not valid JSON"),
    ],
)
def test_invalid_key_lines_are_reported(line: str, expected: str) -> None:
    result = collect({"ssh-keys": f"{line}\nowner:{OTHER}"})
    assert result.keys == (OTHER,)
    assert expected in result.notes[0]


@pytest.mark.parametrize(
    ("instance", "project", "keys"),
    [
        ({"enable-oslogin": "TRUE"}, {}, ()),
        ({}, {"enable-oslogin": "TRUE"}, ()),
        ({"enable-oslogin": "FALSE"}, {"enable-oslogin": "TRUE"}, (SSH_KEY,)),
    ],
)
def test_os_login_disables_metadata_keys(
    instance: dict[str, str], project: dict[str, str], keys: tuple[str, ...]
) -> None:
    result = collect({"ssh-keys": f"a:{SSH_KEY}", **instance}, project)
    assert result.keys == keys
    assert ("enable-oslogin=FALSE" in " ".join(result.notes)) is not bool(keys)


def test_user_data_in_base64() -> None:
    assert collect(
        {"user-data": "I2Nsb3VkLWNvbmZpZwo=", "user-data-encoding": "base64"}
    ) == Metadata("gce", user_data=b"#cloud-config\n")
