"""Tests of the explanations of denials."""

import re
from pathlib import Path

import pytest

from services.selinux.advice import explain
from services.selinux.audit import Denial

TYPES = re.findall(
    r"^\(type (\w+)\)", "".join(map(Path.read_text, Path("os/selinux/policy").glob("*.cil"))), re.M
)


def advice(target, source="container_t:s0:c1,c2", kind="file"):
    return explain(Denial("sh", ("write",), "x", f"u:r:{source}", f"u:r:{target}", kind))


def test_every_type_that_containers_are_denied_has_an_explanation():
    unexplained = {name for name in TYPES if "policy does not" in advice(f"{name}:s0").why}
    allowed = {"data_t", "container_file_t", "container_t", "container_init_t", "proc_net_t"}
    assert unexplained == allowed


@pytest.mark.parametrize(
    ("found", "expected"),
    [
        (advice("container_file_t:s0:c3,c4"), "with :z in all of them"),
        (advice("container_t:s0:c3,c4", kind="process"), "one pod"),
        (advice("container_t:s0:c1,c2", kind="bpf"), "label=disable"),
        (advice("run_t:s0", kind="dir"), "/run/docker.sock"),
        (advice("ssh_home_t:s0", source="etcd_t:s0"), "SELinuxContext="),
    ],
)
def test_the_fix_fits_the_denial(found, expected):
    assert expected in found.fix
