"""A vendor with a clone of the source tree, keys in a key service, and a repository in a bucket.

Everything is kept in one directory, so that a later run can go on after the last finished step.
"""

import datetime
import json
import os
import re
import signal
from collections.abc import Callable, Iterator
from contextlib import contextmanager, suppress
from dataclasses import dataclass
from pathlib import Path
from typing import Any, cast

from cryptography.hazmat.primitives import serialization

from release.contents.artifacts import ARTIFACTS_FILE, BRANDS, FORMATS_FILE
from release.repository.bucket.testkit import BucketServer, s3_server
from release.signing.keys.service.testkit import MockVault, PrivateKey
from release.source_tree import versions
from services.lib import proc, trust
from services.lib.release.version import Version
from tests.harness.scenario import expect
from tests.release.builds.vendor_brands import remove_vendor_brands
from tests.release.builds.vendor_environment import vendor_environment
from tools.brand import Brand, load_brand
from tools.reproduce import copy_tree

BRAND = "acme"
MAIN = "main"

_HOSTS_OWN = ("AWS_", "VAULT_", "GIT_")
_WITHOUT_HOSTS_ACCOUNTS = {
    "AWS_CONFIG_FILE": os.devnull,
    "AWS_SHARED_CREDENTIALS_FILE": os.devnull,
    "AWS_EC2_METADATA_DISABLED": "true",
    "GIT_CONFIG_GLOBAL": os.devnull,
}
_UNPUBLISHED = r'target = "(docker|cockpit|kubernetes|toolbox|parts-sbom)"'
_ONLY_FORMAT = 'name = "ec2"'
_SHOWN_CHARACTERS = 4000


@dataclass(frozen=True, slots=True)
class Vendor:
    """The vendor. `facts` is what the finished steps have noted for later ones."""

    directory: Path
    bucket: BucketServer
    vault: MockVault
    log: Callable[[str], None]
    facts: dict[str, Any]

    @classmethod
    @contextmanager
    def opened(cls, directory: Path, log: Callable[[str], None]) -> Iterator[Vendor]:
        """Start the servers, with the state that an earlier run has left in `directory`."""
        directory.mkdir(parents=True, exist_ok=True)
        record = directory / "facts.json"
        if not record.exists():
            is_empty = not any(directory.iterdir())
            expect(is_empty, f"{directory} has other files", "name a new or an empty directory")
            record.write_text("{}", "utf-8")
        facts = json.loads(record.read_bytes())
        with MockVault().serve() as vault, s3_server(directory) as bucket:
            for path in directory.glob("vault/*.pem"):
                key = serialization.load_pem_private_key(path.read_bytes(), None)
                vault.keys[path.stem] = [cast(PrivateKey, key)]
            vendor = cls(directory, bucket, vault, log, facts)
            try:
                yield vendor
            finally:
                vendor._stop_build_daemon()

    def save(self) -> None:
        """Store the facts, and the keys of the key service."""
        (self.directory / "vault").mkdir(mode=0o700, exist_ok=True)
        form = serialization.Encoding.PEM, serialization.PrivateFormat.PKCS8
        for name, (key,) in self.vault.keys.items():
            pem = key.private_bytes(*form, serialization.NoEncryption())
            (self.directory / f"vault/{name}.pem").write_bytes(pem)
        (self.directory / "facts.json").write_text(json.dumps(self.facts), "utf-8")

    @property
    def tree(self) -> Path:
        """The vendor's clone."""
        return self.directory / "tree"

    @property
    def brand(self) -> Brand:
        """The vendor's brand."""
        return load_brand(self.tree / BRANDS / BRAND)

    def fork(self, source: Path) -> Version:
        """Copy the source tree, as it could have been yesterday. Return that day's version.

        Its releases leave out the extensions, the toolbox and the disk images for clouds, which
        take most of a cut's time.
        """
        is_outside = not self.directory.resolve().is_relative_to(source)
        expect(is_outside, f"{self.directory} is inside the source tree", "name one outside it")
        copy_tree(source, self.tree)
        remove_vendor_brands(self.tree)
        _keep_rows(self.tree / ARTIFACTS_FILE, lambda row: not re.search(_UNPUBLISHED, row))
        _keep_rows(self.tree / FORMATS_FILE, lambda row: _ONLY_FORMAT in row)
        yesterday = datetime.datetime.now(datetime.UTC).date() - datetime.timedelta(days=1)
        version = Version(versions.load(self.tree).build_number_for(yesterday), 0, 0)
        versions.record(self.tree, version)
        self.git("init", "--quiet", f"--initial-branch={MAIN}")
        self.git("config", "user.name", "Acme releases")
        self.git("config", "user.email", "releases@acme.example.org")
        return version

    def git(self, *words: str) -> str:
        """Run git in the clone, and return its output."""
        return proc.run(["git", *words], base=self._environment(), cwd=self.tree).text.strip()

    def commit(self, subject: str) -> None:
        """Commit every change."""
        self.git("add", "--all")
        self.git("commit", "--quiet", "--message", subject)

    def strake(self, *words: object, status: int = 0) -> proc.Completed:
        """Run `./strake` in the clone. Raises ScenarioError if it ends with another status."""
        argv = ["./strake", *map(str, words)]
        self.log(f"$ {' '.join(argv)}")
        done = proc.run(argv, base=self._environment(), cwd=self.tree, check=False)
        shown = (done.stdout + done.stderr).decode(errors="replace")[-_SHOWN_CHARACTERS:]
        problem = f"`{' '.join(argv)}` exited with {done.returncode}, not {status}:\n{shown}"
        expect(done.returncode == status, problem)
        return done

    def on_bucket(self, *words: object, status: int = 0) -> proc.Completed:
        """Run a command for the brand and its repository."""
        return self.strake(*words, "--brand", BRAND, "--repository", self.bucket.url, status=status)

    @contextmanager
    def public_session(self) -> Iterator[trust.Session]:
        """Read the bucket as a machine does: without credentials, and from the pinned root."""
        source = trust.Source.at(self.bucket.public_url)
        now = datetime.datetime.now(datetime.UTC)
        root = self.brand.root.read_bytes()
        with trust.session(self.directory / "trust", root, source, now) as session:
            yield session

    def newest(self, channel: str) -> Version | None:
        """Return the newest release that the bucket offers in a channel."""
        with self.public_session() as session:
            offer = session.channel(channel).current
        return offer.version if offer else None

    def _environment(self) -> dict[str, str]:
        inherited = {
            name: value
            for name, value in vendor_environment().items()
            if not name.startswith(_HOSTS_OWN)
        }
        return inherited | _WITHOUT_HOSTS_ACCOUNTS | self.vault.environment() | {**self.bucket.env}

    def _stop_build_daemon(self) -> None:
        for file in self.tree.glob(".pids/*/pantsd/pid"):
            with suppress(OSError, ValueError):
                pid = int(file.read_text("ascii"))
                if Path(f"/proc/{pid}/cwd").resolve() == self.tree.resolve():
                    os.kill(pid, signal.SIGTERM)


def _keep_rows(path: Path, is_kept: Callable[[str], bool]) -> None:
    """Remove entries from the arrays of tables in a TOML file."""
    tables = re.split(r"(?m)^(?=\[+\w+\])", path.read_text("utf-8"))
    kept = (each for each in tables if not each.startswith("[[") or is_kept(each))
    path.write_text("".join(kept), "utf-8")
