"""Have apt download and verify the package index of an archive that is not Debian's.

So a brand can use every archive that works on Debian with the same line in sources.list(5).
"""

from __future__ import annotations

import hashlib
import os
import posixpath
import shlex
import ssl
import tempfile
from collections.abc import Mapping, Sequence
from pathlib import Path

from services.lib.proc import run
from tools.debian import deb822, resolve, settings
from tools.debian.archive import SuiteIndex
from tools.debian.catalogue import Catalogue
from tools.debian.errors import MirrorError, SignatureError
from tools.debian.lock import VENDOR, LockedSuite
from tools.debian.package_list import Suite
from tools.debian.transport import login_for

_METHODS = ("copy", "file", "gpgv", "http", "https", "store")
_TIMEOUT_S = 900


def fetch_index(
    catalogue: Catalogue, *, name: str, url: str, suite: str, components: Sequence[str], key: Path
) -> SuiteIndex:
    """Return an archive's packages for the catalogue's architecture, as the suite `name`.

    A `suite` that ends with a slash, such as `./`, names a flat archive, which has no components.

    Raises:
        MirrorError: apt has refused the archive, or could not reach it.
    """
    architecture = catalogue.architecture
    with tempfile.TemporaryDirectory(prefix="strake-apt-") as directory:
        root = Path(directory)
        resolve.write_root(root, architecture, _programs(root, catalogue))
        keyring = _copy_key(key, root)
        parts = "" if suite.endswith("/") else " ".join(components)
        (root / "sources.list").write_text(f"deb [signed-by={keyring}] {url} {suite} {parts}\n")
        if login := login_for(url):
            user, password = login
            (root / "auth.conf").write_text(f"machine {url} login {user} password {password}\n")
        env = {"APT_CONFIG": str(root / "apt.conf"), **_network(catalogue.store)}
        update = [*catalogue.apt_get, "update", "--error-on=any"]
        done = run(update, env=env, check=False, timeout=_TIMEOUT_S)
        indices = sorted((root / "lists").glob("*_Packages"))
        if done.returncode or not indices:
            raise MirrorError(_complaints(done.stderr) or f"it has no packages for {architecture}")
        signed = next((root / "lists").glob("*Release")).read_bytes()
        packages = [
            _normalized(stanza)
            for index in indices
            for stanza in deb822.stanzas(index.read_text("utf-8", "replace"))
            if stanza.get("architecture") in (architecture, "all")
        ]
    # The archive is presented as a suite with the single component `main`. It takes the date of the
    # catalogue's first suite, so it has no effect on a lock's epoch, which is the newest date.
    locked = LockedSuite(name, hashlib.sha256(signed).hexdigest(), catalogue.indices[0].locked.date)
    release_text = f"Suite: {name}\nCodename: {name}\nComponents: main\n"
    return SuiteIndex(
        Suite(name, VENDOR), locked, release_text, "\n\n".join(packages), architecture
    )


def _copy_key(key: Path, root: Path) -> Path:
    # apt tells the two formats of a key by the file's name.
    data = key.read_bytes()
    keyring = root / ("key.asc" if b"-----BEGIN PGP" in data else "key.gpg")
    keyring.write_bytes(data.removeprefix(b"\xef\xbb\xbf"))  # A byte order mark.
    return keyring


def _complaints(stderr: bytes) -> str:
    """Return apt's errors, warnings and notices, on one line."""
    lines = stderr.decode(errors="replace").splitlines()
    return " ".join(line[3:] for line in lines if line.startswith(("E: ", "W: ", "N: ")))


def sha256_of(catalogue: Catalogue, url: str, fields: Mapping[str, str]) -> str:
    """Return the hash of a package, which is downloaded if its index has only SHA-512.

    `fields` is the package's stanza in that index.

    Raises:
        DebianError: the download failed, or is not the file that was signed.
    """
    if "sha256" in fields:
        return fields["sha256"]
    data = catalogue.transport.read(url, int(fields["size"]))
    if hashlib.sha512(data).hexdigest() != fields.get("sha512"):
        raise SignatureError(f"{url} does not match a strong hash in the signed index")
    return hashlib.sha256(data).hexdigest()


def _programs(root: Path, catalogue: Catalogue) -> dict[str, object]:
    """Return apt's settings for the login file and for its helper programs.

    apt-get may come from a tools tree and run through that tree's loader. So each helper gets a
    wrapper script in `root`, which starts it in the same way.
    """
    *loader, apt_get = catalogue.apt_get
    methods = Path(apt_get).parents[1] / "lib/apt/methods"
    commands = {f"Dir::Bin::Methods::{name}": (*loader, str(methods / name)) for name in _METHODS}
    commands["APT::Key::GPGVCommand"] = tuple(catalogue.gpgv)
    apt_settings: dict[str, object] = {"Dir::Etc::netrc": root / "auth.conf"}
    for setting, command in commands.items():
        script = root / setting.rpartition(":")[2]
        apt_settings[setting] = script
        script.write_text(f'#!/bin/sh\nexec {shlex.join(command)} "$@"\n')
        script.chmod(0o755)
    return apt_settings


def _network(store: Path) -> dict[str, str]:
    """Return the environment variables that give apt the proxies and the CA certificates."""
    network = settings.network(store, os.environ)
    default = ssl.get_default_verify_paths()
    variables = {f"{scheme}_proxy": url for scheme, url in (network.proxies or {}).items()}
    variables["SSL_CERT_FILE"] = network.cafile or default.cafile
    variables["SSL_CERT_DIR"] = network.capath or default.capath
    return {name: value for name, value in variables.items() if value}


def _normalized(stanza: Mapping[str, str]) -> str:
    """Return a stanza as Debian writes it: the name comes first, and a relation has one line."""
    fields = {"package": stanza.get("package", ""), **stanza}
    fields["filename"] = posixpath.normpath(fields.get("filename", ""))
    lines = {key.title(): " ".join(text.split()) for key, text in fields.items()}
    return deb822.dump(lines).strip()
