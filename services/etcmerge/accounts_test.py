"""Tests of the merge of accounts."""

from __future__ import annotations

import pytest

from services.etcmerge import accounts, legacy
from services.etcmerge.accounts import GROUP, GSHADOW, PASSWD, SHADOW, SUBUID, MergeHistory

OLD = {
    PASSWD: "root:x:0:0::/root:/bin/bash\ncore:x:1000:1000::/home/core:/bin/bash\n",
    SHADOW: "root:!*:1::::::\ncore:!*:1::::::\n",
    GROUP: "root:x:0:\nkvm:x:105:\ndocker:x:112:core\ncore:x:1000:\n",
    GSHADOW: "root:!*::\nkvm:!*::\ndocker:!*::core\ncore:!*::\n",
    SUBUID: "core:100000:65536\n",
}


def with_user(files, name, number, members=""):
    return files | {
        PASSWD: files[PASSWD] + f"{name}:x:{number}:{number}::/:/bin/false\n",
        SHADOW: files[SHADOW] + f"{name}:!*:1::::::\n",
        GROUP: files[GROUP] + f"{name}:x:{number}:{members}\n",
        GSHADOW: files[GSHADOW] + f"{name}:!*::{members}\n",
    }


def replaced(files, old, new):
    return {path: text.replace(old, new) for path, text in files.items()}


def without(files, name):
    return {
        path: "".join(line for line in text.splitlines(True) if not line.startswith(f"{name}:"))
        for path, text in files.items()
    }


def with_core_in_kvm(files):
    return replaced(replaced(files, "kvm:x:105:", "kvm:x:105:core"), "kvm:!*::", "kvm:!*::core")


def merged(base, image, local, history=None):
    result = accounts.merge(base, image, local, history or MergeHistory())
    files = local | dict(result.texts)
    assert not accounts.merge(image, image, files, result.history).texts
    return files, result


NEW = with_user(OLD, "etcd", 114, "core")


def test_new_accounts_are_added_to_the_local_ones():
    local = with_user(OLD, "anna", 1001)
    files, result = merged(OLD, NEW, local)
    assert files == with_user(local, "etcd", 114, "core")
    assert not result.notes


@pytest.mark.parametrize("written", range(5))
def test_interrupted_merge_gives_the_same_result(written):
    local = with_user(OLD, "anna", 114)
    files, result = merged(OLD, NEW, local)
    assert merged(OLD, NEW, local | dict(list(result.texts.items())[:written]))[0] == files


def test_taken_id_is_not_shared():
    files, result = merged(OLD, NEW, with_user(with_user(OLD, "anna", 114), "ben", 999))
    assert "anna:x:114:114:" in files[PASSWD] and "etcd:x:998:998:" in files[PASSWD]
    assert "your user anna has UID 114" in result.notes[PASSWD][0]


def test_image_passwd_does_not_point_at_a_local_group():
    local = NEW | {GROUP: OLD[GROUP] + "secret:x:114:\n", GSHADOW: OLD[GSHADOW]}
    assert "etcd:x:114:999:" in merged(OLD, NEW, local)[0][PASSWD]


def test_local_account_of_the_same_name_keeps_its_id():
    local = with_user(OLD, "etcd", 999)
    files, result = merged(OLD, NEW, local)
    assert files[PASSWD] == local[PASSWD]
    assert "with UID 999 is used in its place" in result.notes[PASSWD][0]


def test_local_changes_to_image_accounts_stay_and_other_fields_follow():
    local = replaced(OLD, "/home/core:/bin/bash", "/home/core:/bin/sh")
    local = replaced(replaced(local, "core:!*:1", "core:hash:1"), ":core\n", ":\n")
    image = replaced(OLD, "::/home/core:/bin/bash", ":Owner:/home/core:/bin/zsh")
    assert merged(OLD, image, local)[0] == replaced(local, "::/home/core", ":Owner:/home/core")


def test_deleted_core_stays_deleted_but_system_accounts_return():
    gone = replaced(without(NEW, "core"), ":core\n", ":\n")
    assert merged(NEW, NEW, without(gone, "etcd"))[0] == gone


def test_lost_passwd_is_restored():
    assert merged(OLD, OLD, OLD | {PASSWD: ""})[0] == OLD


def test_membership_follows_the_release_unless_it_was_local():
    granted = with_core_in_kvm(OLD)
    files, result = merged(OLD, granted, OLD)
    assert files == granted
    assert merged(granted, OLD, files, result.history)[0] == OLD

    local = with_core_in_kvm(with_user(OLD, "anna", 1001))
    files, result = merged(OLD, granted, local)
    assert merged(granted, OLD, files, result.history)[0] == local


def test_removed_membership_stays_removed_through_a_rollback():
    granted = with_core_in_kvm(OLD)
    _, result = merged(granted, OLD, OLD)
    assert merged(OLD, granted, OLD, result.history)[0] == OLD


def test_subordinate_ids_do_not_overlap():
    image = with_user(OLD, "admin", 1001) | {SUBUID: OLD[SUBUID] + "admin:165536:65536\n"}
    local = with_user(OLD, "anna", 1001) | {SUBUID: OLD[SUBUID] + "anna:165536:65536\n"}
    files, _ = merged(OLD, image, local)
    assert files[SUBUID].endswith("admin:231072:65536\n") and "admin:x:1002:1002" in files[PASSWD]


def test_a_range_without_an_account_is_added():
    line = "containers:2147483648:1073741824\n"
    local = OLD | {SUBUID: OLD[SUBUID] + "anna:165536:65536\n"}
    files, _ = merged(OLD, OLD | {SUBUID: OLD[SUBUID] + line}, local)
    assert files[SUBUID] == local[SUBUID] + line


def test_other_lines_are_kept():
    local = OLD | {PASSWD: f"# mine\n\n{OLD[PASSWD]}broken"}
    assert merged(OLD, NEW, local)[0][PASSWD].startswith(f"{local[PASSWD]}\netcd:")


@pytest.mark.parametrize(
    ("local_line", "expected"),
    [
        pytest.param("", "wheel:x:113:core", id="351"),
        pytest.param("wheel:x:1002:anna\n", "wheel:x:1002:anna,core", id="351 with a local wheel"),
        pytest.param("wheel:x:113:\n", "wheel:x:113:", id="359 with core removed"),
    ],
)
def test_releases_without_a_base(local_line, expected):
    local = OLD | {GROUP: OLD[GROUP].replace("112:core", "112:") + local_line}
    files, _ = merged(legacy.account_files(local), with_user(OLD, "wheel", 113, "core"), local)
    assert {expected, "docker:x:112:"} <= set(files[GROUP].splitlines())
