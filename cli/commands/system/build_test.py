import pytest
from click.testing import CliRunner

from cli.builds import first_build_notice
from cli.commands.system.build import build
from tools.sandbox import output_cache


@pytest.mark.parametrize(("cpus", "text"), [(2, "35 minutes with 2 CPUs"), (1, "with 1 CPU.")])
def test_the_first_build_says_how_long_it_takes_and_names_the_quick_way(
    tmp_path, monkeypatch, cpus, text
):
    monkeypatch.setattr("os.sched_getaffinity", lambda _: range(cpus))
    for target in ("os/image:strake", "os/brands/acme:image", "os/image/formats:iso"):
        notice = first_build_notice([target], tmp_path)
        assert text in notice
        assert "use the metal flavor" in notice


def test_a_build_that_compiles_no_kernel_says_nothing(tmp_path):
    assert first_build_notice(["os/image:metal", "os/rootfs:tree"], tmp_path) == ""
    (tmp_path / output_cache.DIRECTORY).mkdir()
    assert first_build_notice(["os/image:strake"], tmp_path) == ""


@pytest.mark.parametrize(
    ("arguments", "status", "printed"),
    [
        ("", 0, '"os/image:metal"'),
        ("--flavor lean", 0, '"os/image:strake"'),
        ("--flavor default", 0, '"os/image:strake"'),
        ("--flavor metal", 0, '"os/image:metal"'),
        ("--flavor metal --arch arm64", 0, '"os/image:arm64"'),
        ("--flavor default --arch arm64", 2, "arm64 has only the metal flavor"),
        ("--flavor metal os/rootfs:tree", 2, "TARGET and --flavor exclude each other"),
    ],
)
def test_the_options_select_the_image(monkeypatch, arguments, status, printed):
    monkeypatch.delenv("STRAKE_BRAND", raising=False)
    monkeypatch.setattr("cli.commands.system.build.run_build", lambda target: None)
    monkeypatch.setattr("cli.commands.system.build.artifacts", lambda built: ())
    done = CliRunner().invoke(build, [*arguments.split(), "--json"], catch_exceptions=False)
    assert done.exit_code == status
    assert printed in done.output
