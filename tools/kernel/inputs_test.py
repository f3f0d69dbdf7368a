import json
import lzma

import pytest

from tools.kernel import inputs
from tools.kernel.errors import KernelError

ARCHIVE = {
    "arch/x86/entry/syscalls/syscall_64.tbl",
    "fs/nfs/inode.c",
    "include/linux/list.h",
    "init/main.c",
    "kernel/sched/build_policy.c",
    "kernel/sched/rt.c",
    "lib/rbtree.c",
    "tools/include/linux/list.h",
    "tools/objtool/check.c",
}


def build(root):
    files = {
        "init/.main.o.cmd": "savedcmd_init/main.o := gcc -c -o init/main.o init/main.c\n\n"
        "source_init/main.o := init/main.c\n\ndeps_init/main.o := \\\n"
        "  include/linux/list.h \\\n    $(wildcard include/config/SMP) \\\n"
        "  include/generated/bounds.h \\\n",
        "kernel/sched/.build_policy.o.cmd": "source_kernel/sched/build_policy.o := "
        "kernel/sched/build_policy.c\n  kernel/sched/rt.c \\\n  kernel/sched/../../lib/rbtree.c\n",
        "arch/x86/.unistd_64.h.cmd": "savedcmd_x := x ./arch/x86/entry/syscalls/syscall_64.tbl",
        "tools/objtool/.check.o.cmd": f"{root}/tools/objtool/check.o: check.c \\\n"
        f" /usr/include/stdio.h {root}/tools/include/linux/list.h\n",
    }
    for name, text in files.items():
        (root / name).parent.mkdir(parents=True, exist_ok=True)
        (root / name).write_text(text)


def test_every_kind_of_use_is_recorded_and_nothing_else(tmp_path):
    build(tmp_path)
    found = json.loads(lzma.decompress(inputs.describe(tmp_path, ARCHIVE, "6.12.1", "ab")))
    assert found["compiled"] == ["init/main.c", "kernel/sched/build_policy.c"]
    assert set(found["archive"]) - {*found["compiled"], *found["included"]} == {"fs/nfs/inode.c"}
    assert set(found["included"]) < ARCHIVE
    assert (found["kernel"], found["sha256"]) == ("6.12.1", "ab")


def test_a_build_without_records_is_no_evidence(tmp_path):
    with pytest.raises(KernelError, match=r"no \.cmd file"):
        inputs.describe(tmp_path, ARCHIVE, "6.12.1", "ab")
