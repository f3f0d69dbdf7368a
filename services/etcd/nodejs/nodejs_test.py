"""Run the same Node.js client suites against this server and against upstream etcd.

The packages come from the npm registry, pinned by version and digest in package-lock.json.
"""

from __future__ import annotations

import sys
from collections.abc import Iterator
from pathlib import Path

import pytest

from services.etcd.client.testkit import cluster
from tests.bench.etcd.certificate import write_certificate
from tools.buildsystem.npm import node, npm_packages

HERE = Path(__file__).parent
SUITES = ("grpc_js.test.mjs", "etcd3.test.mjs")
PROGRAMS: dict[str, tuple[str, ...]] = {
    "ours": (sys.executable, "-m", "services.etcd.server"),
    "upstream": (),
}
SUITE_SECONDS = 300.0
TEST_MILLISECONDS = 120_000


@pytest.fixture(scope="module")
def modules(tmp_path_factory: pytest.TempPathFactory) -> Path:
    """A directory with the test suites and their installed npm packages."""
    folder = tmp_path_factory.mktemp("node")
    npm_packages(HERE, folder)
    return folder


@pytest.fixture(params=["plain", "tls"])
def certificate(request: pytest.FixtureRequest, tmp_path: Path) -> tuple[Path, Path] | None:
    return write_certificate(tmp_path) if request.param == "tls" else None


@pytest.fixture(params=list(PROGRAMS))
def target(
    request: pytest.FixtureRequest, tmp_path: Path, certificate: tuple[Path, Path] | None
) -> Iterator[str]:
    """The endpoint of a new server."""
    options = {}
    if certificate is not None:
        options = {"cert-file": str(certificate[0]), "key-file": str(certificate[1])}
    scheme = "https" if options else "http"
    program = PROGRAMS[request.param]
    with cluster(tmp_path, program=program, options=options, scheme=scheme) as running:
        yield running.endpoints[0].removeprefix("https://")


@pytest.mark.parametrize("suite", SUITES)
def test_suite(
    modules: Path, target: str, certificate: tuple[Path, Path] | None, suite: str
) -> None:
    env = {"ETCD_TARGET": target}
    if certificate is not None:
        env["ETCD_CA"] = str(certificate[0])
    flags = ("--test-reporter=tap", f"--test-timeout={TEST_MILLISECONDS}")
    done = node("--test", *flags, modules / suite, timeout=SUITE_SECONDS, env=env)
    expected = (HERE / suite).read_text().count("\ntest('")
    assert done.returncode == 0 and f"# pass {expected}\n" in done.text, done.text
