"""Tests for VMware's guest RPC, against a mock hypervisor."""

from __future__ import annotations

import pytest

from services.config.sources import vmware_rpc
from services.config.sources.metadata import SourceError
from tests.harness.mocks.clouds.vmware import Hypervisor

VARIABLES = {
    "hostname": "web",
    "userdata": "#cloud-config\n" * 1000,
    "ümlaut": "größe",
    "empty": "",
}


@pytest.mark.parametrize("name", [*VARIABLES, "missing"])
def test_reads_the_complete_value(name: str) -> None:
    assert vmware_rpc.variables(Hypervisor(VARIABLES))(name) == VARIABLES.get(name, "")


@pytest.mark.parametrize("calls", [1, 2, 5, 12, 14, 17, 19])
def test_retries_after_a_live_migration(calls: int) -> None:
    value = vmware_rpc.variables(Hypervisor(VARIABLES, migrates_after=calls))
    assert value("hostname") == "web"


def test_hypervisor_rejects_requests() -> None:
    with pytest.raises(SourceError, match="rejected"):
        vmware_rpc.variables(Hypervisor(VARIABLES, refuses=True))("hostname")


def test_instruction_passes_registers_in_and_out() -> None:
    # CPUID returns values in these registers and is safe on every x86 machine.
    cpuid = vmware_rpc.Instruction(vmware_rpc.CPUID)
    rax, rbx, rcx, rdx, rsi, rdi = cpuid([0, 0, 0, 0, 1 << 40, 7])
    assert 0 < rax < 1 << 32
    assert (rsi, rdi) == (1 << 40, 7)
    maker = b"".join(value.to_bytes(4, "little") for value in (rbx, rdx, rcx))
    assert maker.decode().isascii()
    assert vmware_rpc.is_vmware(lambda _: [0, 0x61774D56, 0x4D566572, 0x65726177, 0, 0])
    assert not vmware_rpc.is_vmware(lambda _: [0, 0x4B4D564B, 0x564B4D56, 0x4D, 0, 0])
