"""Provisioning of a cloud instance from a mock metadata service."""

import json

from tests.harness.mocks.clouds import SSH_KEY, Fault, Instance
from tests.harness.mocks.clouds.guest import mock_cloud
from tests.plugins.machines import Boot
from tools.vm import Options
from tools.vm.prompt import wait_login

GIVEN = Instance(user_data=b"#!/bin/sh\necho $private_ipv4 >/run/script-was-here\n")


def test_metadata_service_that_starts_late(boot: Boot) -> None:
    with (
        mock_cloud("ec2", GIVEN, Options(), Fault.UNAVAILABLE) as options,
        boot("ec2", direct=True, netdev=options.netdev, extra=options.extra) as machine,
    ):
        wait_login(machine)
        machine.wait_ssh()
        machine.ssh("until [ -e /run/script-was-here ]; do sleep 1; done")
        report = json.loads(machine.ssh("sudo strakectl config status --json").text)
        assert (report["platform"], report["outcome"]) == ("ec2", "applied")
        assert (
            machine.ssh("cat /run/script-was-here; hostname").text
            == f"10.1.2.3\n{GIVEN.hostname}\n"
        )
        assert SSH_KEY in machine.ssh("cat /var/lib/strake/keys/platform/core").text
