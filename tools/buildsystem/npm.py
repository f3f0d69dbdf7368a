"""Node.js and npm packages for tests and linters, pinned by version and digest."""

import functools
import os
import re
import shutil
import ssl
import sys
import tempfile
import tomllib
from collections.abc import Mapping
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.proc import Completed, run
from tools.buildsystem import conda
from tools.buildsystem.cache import content_key, create_once
from tools.workspace import cache_dir

_LOCK = Path(__file__).resolve().parents[2] / "3rdparty/conda/nodejs.toml"
_INSTALL_TIMEOUT_S = 600.0
_LOOKUP_TIMEOUT_S = 60.0
_HOST_BUNDLES = (
    "/etc/ssl/certs/ca-certificates.crt",
    "/etc/pki/tls/certs/ca-bundle.crt",
    "/etc/ssl/ca-bundle.pem",
    "/etc/ssl/cert.pem",
)


@functools.cache
def _installed() -> Path:
    """Return a cached directory with Node.js and its libraries, creating it on first use."""
    prefix = cache_dir() / "node" / content_key([_LOCK.read_bytes()])

    def install(staging: Path) -> None:
        for package, sha256 in tomllib.loads(_LOCK.read_text()).items():
            with conda.contents(package, sha256) as tar:
                tar.extractall(staging, filter="data")

    create_once(prefix, install)
    return prefix


def node_program() -> Path:
    """Return the path of Node.js, for a caller that starts it as a server."""
    return _installed() / "bin/node"


def node(*args: str | Path, timeout: float, env: Mapping[str, str] | None = None) -> Completed:
    """Run Node.js with the user's environment plus `env`. The caller checks the exit status."""
    return run([node_program(), *args], timeout=timeout, env=env, base=os.environ, check=False)


def npm_packages(source: Path, target: Path) -> None:
    """Copy the npm project in `source` to `target`, and install its locked packages there."""
    for path in (source / "package.json", source / "package-lock.json", *source.glob("*.mjs")):
        shutil.copy(path, target)
    flags = ("--ignore-scripts", "--no-audit", "--no-fund")
    done = _npm("ci", *flags, "--prefix", target, timeout=_INSTALL_TIMEOUT_S)
    if done.returncode:
        raise StrakeError(
            f"npm ci failed: {done.stderr.decode(errors='replace').strip()}",
            "check that this host can reach npm's registry",
            command="./strake doctor",
        )


def check_registry() -> None:
    """Look up a package that the tests install. Raises StrakeError if that fails."""
    with tempfile.TemporaryDirectory() as cache:
        flags = ("--cache", cache, "--fetch-retries=0", "--no-update-notifier")
        done = _npm("view", "etcd3", "name", *flags, timeout=_LOOKUP_TIMEOUT_S)
    if done.returncode:
        lines = done.stderr.decode(errors="replace").splitlines() or ["npm failed"]
        # The line with the registry's URL says best what went wrong.
        raise StrakeError(next((line for line in lines if "://" in line), lines[0]))


def _npm(*args: str | Path, timeout: float) -> Completed:
    npm = _installed() / "lib/node_modules/npm/bin/npm-cli.js"
    return node(npm, *args, timeout=timeout, env=_ca_env())


def _ca_env() -> dict[str, str]:
    """Return the variables that make npm trust the same CAs as pip, or else as the host.

    Node.js has its own list of CAs, and would reject a company's proxy or registry. The first of
    these bundles is added: PIP_CERT, `cert` in pip's config, and the host's. If the user has set
    NODE_EXTRA_CA_CERTS, that stays.
    """
    if "NODE_EXTRA_CA_CERTS" in os.environ:
        return {}
    pip = (sys.executable, "-m", "pip")
    # Unlike `config get`, this also reads the system's pip.conf.
    listed = run([*pip, "config", "list"], base=os.environ, check=False).text
    configured = re.findall(r"(?m)^(?:global|install)\.cert='(.+)'$", listed)
    host = (ssl.get_default_verify_paths().cafile, *filter(os.path.isfile, _HOST_BUNDLES))
    # pip lists `global.cert` before `install.cert`, which overrides it.
    candidates = (os.environ.get("PIP_CERT"), *reversed(configured), *host)
    file = next((candidate for candidate in candidates if candidate), "")
    return {"NODE_EXTRA_CA_CERTS": file} if file else {}
