import pytest

from cli.commands.system.build import first_build_notice
from tools.sandbox import output_cache


@pytest.mark.parametrize(("cpus", "text"), [(2, "35 minutes with 2 CPUs"), (1, "with 1 CPU.")])
def test_the_first_build_says_how_long_it_takes_and_names_the_quick_way(
    tmp_path, monkeypatch, cpus, text
):
    monkeypatch.setattr("os.sched_getaffinity", lambda _: range(cpus))
    for target in ("os/image:strake", "os/brands/acme:image", "os/image/formats:iso"):
        notice = first_build_notice([target], tmp_path)
        assert text in notice
        assert "./strake boot --flavor metal" in notice


def test_a_build_that_compiles_no_kernel_says_nothing(tmp_path):
    assert first_build_notice(["os/image:metal", "os/rootfs:tree"], tmp_path) == ""
    (tmp_path / output_cache.DIRECTORY).mkdir()
    assert first_build_notice(["os/image:strake"], tmp_path) == ""
