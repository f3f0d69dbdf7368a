"""Tests that compile the real policy. Its `neverallow` rules are checked by the compiler."""

import shutil
from pathlib import Path

import pytest

from services.lib.errors import StrakeError
from tests.harness.programs import programs
from tools.selinux import labels, policy

OVERLAY, SOURCES = Path("os/rootfs/overlay"), Path("os/selinux/policy")
TABLE = (OVERLAY / labels.TABLE).read_text()


def compiled(scratch, sources=SOURCES, table=TABLE):
    return policy.image_files(sources, table, scratch, programs("mkimage") / "secilc")


def test_the_policy_is_small_and_reproducible(tmp_path):
    binary = compiled(tmp_path)[policy.BINARY]
    assert len(binary) < 64 << 10
    assert compiled(tmp_path, shutil.copytree(SOURCES, tmp_path / "copy"))[policy.BINARY] == binary


def test_preinit_loads_the_compiled_file():
    assert f"if=/{policy.BINARY} " in (OVERLAY / "usr/lib/strake/preinit").read_text()


@pytest.mark.parametrize(
    "rule",
    [
        "(allow container_t etc_t (file (append)))",
        "(allow container_t sshd_key_t (file (read)))",
        "(allow container_init_t host_t (process (ptrace)))",
        "(allow update_t etcd_var_lib_t (file (read)))",
    ],
)
def test_a_rule_that_breaks_a_promise_fails_the_build(tmp_path, rule):
    sources = shutil.copytree(SOURCES, tmp_path / "copy")
    (sources / "hole.cil").write_text(rule)
    with pytest.raises(StrakeError, match="neverallow"):
        compiled(tmp_path, sources)


def test_an_unknown_type_in_the_table_fails_the_build(tmp_path):
    with pytest.raises(StrakeError, match="does not compile"):
        compiled(tmp_path, table=f"{TABLE}misspelt_t tree /var/lib/new\n")
