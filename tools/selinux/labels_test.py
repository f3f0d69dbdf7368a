"""Tests of the label table and of what is derived from it."""

from pathlib import Path

import pytest

from services.lib.errors import StrakeError
from tools.selinux import labels

RULES = labels.parse(Path("os/rootfs/overlay", labels.TABLE).read_text())


@pytest.mark.parametrize(
    ("path", "expected"),
    [
        (".", "usr_t"),
        ("usr/bin/podman", "usr_t"),
        ("etc", "etc_t"),
        ("etc/shadow", "secret_t"),
        ("etc/shadowsocks/config", "etc_t"),
        ("etc/ssh", "sshd_key_t"),
        ("etc/ssh/ssh_host_ed25519_key", "sshd_key_t"),
        # The update agent reads this as the source of a delta.
        ("etc/ssh/sshd_config", "etc_t"),
    ],
)
def test_types_in_the_image(path, expected):
    assert labels.type_of(RULES, path) == expected
    assert labels.type_of(labels.rules_below(RULES, path.partition("/")[0]), path) == expected


def test_the_rules_below_a_directory_include_those_with_wildcards():
    rules = labels.parse("a tree /\nb tree /u*/lib\nc tree /var\nd top /usr")
    assert [rule.type for rule in labels.rules_below(rules, "usr")] == ["a", "b", "d"]


def test_new_files_are_data_unless_the_table_names_them():
    lines = labels.transitions(RULES).splitlines()
    assert {
        "(typetransition domain var_lib_t dir data_t)",
        '(typetransition domain var_lib_t dir "etcd" etcd_var_lib_t)',
        "(typetransition domain home_root_t dir home_t)",
        '(typetransition domain home_t dir ".ssh" ssh_home_t)',
        '(typetransition domain etc_t file "shadow" secret_t)',
    } <= set(lines)
    assert not any(" data_t dir " in line for line in lines)


def test_systemd_labels_only_the_paths_in_the_table():
    contexts = dict(map(str.split, labels.file_contexts(RULES).splitlines()))
    assert contexts["/etc/shadow"] == "system_u:object_r:secret_t:s0"
    assert not any("*" in path for path in contexts)
    assert "z /var/lib/docker\n" in labels.tmpfiles(RULES)
    assert "/etc" not in labels.tmpfiles(RULES).replace("/etcd", "")


@pytest.mark.parametrize("line", ["etc_t /etc", "etc_t all /etc", "etc_t tree etc"])
def test_a_malformed_line_is_named(line):
    with pytest.raises(StrakeError, match="labels:2: invalid line"):
        labels.parse(f"# comment\n{line}\n")


def test_a_path_needs_its_directory():
    with pytest.raises(StrakeError, match="has /var/db/keys, but not /var/db"):
        labels.transitions([*RULES, labels.Rule("secret_t", "tree", "/var/db/keys")])
