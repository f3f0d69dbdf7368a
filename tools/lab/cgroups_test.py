from pathlib import Path

import pytest

from tools.lab.cgroups import own_cgroup

UNIFIED = "30 23 0:26 {root} /sys/fs/cgroup rw,nosuid shared:9 - cgroup2 cgroup2 rw,nsdelegate\n"
HYBRID = (
    "29 28 0:24 / /sys/fs/cgroup/memory rw,relatime - cgroup cgroup rw,memory\n"
    "30 28 0:26 / /sys/fs/cgroup/unified rw,relatime - cgroup2 cgroup2 rw\n"
)


@pytest.mark.parametrize(
    ("mounts", "groups", "found"),
    [
        pytest.param(
            UNIFIED.format(root="/"),
            "0::/user.slice/a.scope\n",
            "/sys/fs/cgroup/user.slice/a.scope",
            id="v2 only",
        ),
        pytest.param(
            HYBRID, "4:memory:/a\n0::/b\n", "/sys/fs/cgroup/unified/b", id="both versions"
        ),
        pytest.param(
            UNIFIED.format(root="/docker/1"),
            "0::/docker/1/x\n",
            "/sys/fs/cgroup/x",
            id="subtree mounted",
        ),
        pytest.param(HYBRID.splitlines()[0], "4:memory:/a\n0::/\n", None, id="v1 only"),
    ],
)
def test_own_cgroup(mounts: str, groups: str, found: str | None) -> None:
    assert own_cgroup(mounts, groups) == (None if found is None else Path(found))
