"""Imitate a contributor's host, so that hosts_test.py can run Strake's first commands on it.

The host is a root file system that has only git, Python and certificates, and one ordinary user
with a private home. `launcher` runs each command in namespaces, with that directory as its root.
"""

import json
import os
import shutil
import ssl
import sys
from collections.abc import Mapping
from dataclasses import dataclass, field
from pathlib import Path

from services.lib.proc import Completed, run
from tests.harness.programs import package_tree
from tests.repository.hosts import launcher

HOME = "/home/user"
CLONE = f"{HOME}/strake"
DEBIAN_BUNDLE = "etc/ssl/certs/ca-certificates.crt"
FEDORA_BUNDLE = "etc/pki/ca-trust/extracted/pem/tls-ca-bundle.pem"

_TIMEOUT_S = 1800.0
_REGISTRY_SETTINGS = (
    "PIP_INDEX_URL",
    "NPM_CONFIG_REGISTRY",
    "CONDA_CHANNEL_ALIAS",
    "https_proxy",
    "HTTPS_PROXY",
)
"""Only Debian's servers are mocks, so the real host's way to the other registries is kept."""


@dataclass(frozen=True, slots=True)
class HostVariant:
    """How a host differs from a minimal Debian 12.

    Attributes:
        packages: the package set of its root file system.
        bundle: where it has its CA certificates.
        files: further files, by their relative path.
        limits: values for the files in /proc/sys/user.
    """

    packages: str = "minimal-host"
    bundle: str = DEBIAN_BUNDLE
    files: Mapping[str, str] = field(default_factory=dict)
    limits: Mapping[str, int] = field(default_factory=dict)


class ImitatedHost:
    """The root file system of a variant, in the new directory `root`."""

    def __init__(self, root: Path, variant: HostVariant) -> None:
        self.root = root
        self._variant = variant
        self.clone = root / CLONE.lstrip("/")
        shutil.copytree(package_tree(variant.packages), root, symlinks=True)
        for directory, _, _ in os.walk(root):
            os.chmod(directory, 0o755)
        for path, text in {**_network_files(variant.bundle), **_ACCOUNTS, **variant.files}.items():
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).unlink(missing_ok=True)
            (root / path).write_text(text)
        for name in ("tmp", "var/tmp"):
            (root / name).chmod(0o1777)
        self.clone.parent.mkdir(0o700)

    def run(self, command: str, env: Mapping[str, str]) -> Completed:
        """Run a shell command in the clone, as the user. The caller checks the exit status."""
        inherited = {name: os.environ[name] for name in _REGISTRY_SETTINGS if name in os.environ}
        config = launcher.Config(
            root=str(self.root),
            argv=["/bin/sh", "-c", command],
            env={"HOME": HOME, "USER": "user", "PATH": "/usr/bin:/bin", **inherited, **env},
            cwd=CLONE,
            limits={"max_inotify_instances": 128, **self._variant.limits},
        )
        argv = [sys.executable, "-m", launcher.__name__, json.dumps(config)]
        return run(
            argv,
            env={"PYTHONPATH": str(Path(__file__).resolve().parents[3])},
            timeout=_TIMEOUT_S,
            check=False,
        )


_ACCOUNTS = {
    "etc/passwd": f"root:x:0:0::/root:/bin/sh\nuser:x:1000:1000::{HOME}:/bin/bash\n",
    "etc/group": "root:x:0:\nuser:x:1000:\n",
}


def _network_files(bundle: str) -> dict[str, str]:
    """Return the files with which the imitated host resolves and trusts what the real one does."""
    found = {"etc/nsswitch.conf": "passwd: files\ngroup: files\nhosts: files dns\n"}
    originals = {
        "etc/hosts": "/etc/hosts",
        "etc/resolv.conf": "/etc/resolv.conf",
        bundle: ssl.get_default_verify_paths().cafile or f"/{DEBIAN_BUNDLE}",
    }
    for path, original in originals.items():
        if os.path.exists(original):
            found[path] = Path(original).read_text()
    return found
