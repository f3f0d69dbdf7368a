import os
from types import SimpleNamespace

import pytest

from services.lib.release import architectures, variants


@pytest.mark.parametrize("name", ["x86-64", "x86_64", "amd64", "x64", "AMD64"])
def test_every_name_of_x86_64_is_known(name):
    assert architectures.find(name) == architectures.X86_64


@pytest.mark.parametrize("name", ["arm64", "aarch64", "aa64"])
def test_every_name_of_arm64_is_known(name):
    assert architectures.find(name) == architectures.ARM64


def test_a_machine_of_an_unknown_architecture_does_not_count_as_a_known_one(monkeypatch):
    monkeypatch.setattr(os, "uname", lambda: SimpleNamespace(machine="riscv64"))
    assert architectures.find("riscv64") is None
    assert str(architectures.running()) == "riscv64"
    assert variants.running() not in variants.ALL


def test_the_names_of_each_variant():
    names = [(v.image_role, v.role("uki"), v.kind("slot"), v.suffixed("1")) for v in variants.ALL]
    assert names == [
        ("image", "uki", "slot", "1"),
        ("metal", "metal-uki", "metal-slot", "1-metal"),
        ("arm64", "arm64-uki", "slot-arm64", "1-arm64"),
    ]
    assert variants.listed(["default", "metal"], ["arm64"]) == variants.ALL
    for each in variants.ALL:
        assert variants.named(each.name) == each
        assert variants.architecture_of_kind(each.kind("slot")) == each.architecture
