"""`suite.py`, tested with one-test fake suites because the real suite is not in this tree."""

from pathlib import Path

import pytest

from tests.compatibility.tuf import suite

_OPTION = "def pytest_addoption(parser):\n    parser.addoption('--entrypoint')\n"
_CALLS_CLIENT = (
    "import subprocess\n"
    "def test_it(request):\n"
    "    client = request.config.getoption('--entrypoint')\n"
    "    assert subprocess.run([client, '--help'], check=False).returncode == {}\n"
)


@pytest.mark.costly
@pytest.mark.parametrize(
    ("test", "status"),
    [
        pytest.param(_CALLS_CLIENT.format(0), 0, id="passes"),
        pytest.param(_CALLS_CLIENT.format(1), 1, id="fails"),
        pytest.param("import pytest\ndef test_it(): pytest.skip('no')\n", 1, id="skipped"),
        pytest.param("", 1, id="no tests"),
    ],
)
def test_exit_status_is_zero_only_if_all_tests_pass(
    tmp_path: Path, test: str, status: int, capsys: pytest.CaptureFixture[str]
) -> None:
    (tmp_path / "tuf_conformance").mkdir()
    (tmp_path / "tuf_conformance/conftest.py").write_text(_OPTION)
    (tmp_path / "tuf_conformance/test_it.py").write_text(test)
    assert suite.main([str(tmp_path)]) == status
    assert " in " in capsys.readouterr().out


def test_a_directory_without_the_suite(tmp_path: Path, capsys: pytest.CaptureFixture[str]) -> None:
    assert suite.main([str(tmp_path)]) == 2
    assert "is not a checkout of the suite" in capsys.readouterr().err
