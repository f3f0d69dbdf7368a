"""A vendor who runs the release commands on a small source tree, with fake builds."""

import datetime
import json
import re
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import pytest

from cli.testkit import call, small_tree
from release.contents.artifacts import ARTIFACTS_FILE
from release.workflows.cut.testkit import NOW, FakeTree
from services.lib.errors import StrakeError

LINE = '\n[channels.lts2027]\nurl = "https://lts.example.org"\nsupport_end = 2030-07-01\n'
CVE = "CVE-2026-1234"
_NOT_NEEDED = re.compile(r'^kind = "(metal|sysext|toolbox|manual|\w*-?loader|\w+-packed)', re.M)


@dataclass
class Vendor:
    """The tree, and the time that the commands see."""

    tree: FakeTree
    now: datetime.datetime = NOW

    @classmethod
    def new(cls, directory: Path, monkeypatch: pytest.MonkeyPatch) -> Vendor:
        """Create a tree with its own Secure Boot key. The keys are beside it."""
        made = cls.in_directory(directory, monkeypatch)
        # One flavor and fewer artifacts shorten each cut.
        rows = (made.tree.root / ARTIFACTS_FILE).read_text().split("[[artifact]]")
        kept = (row for row in rows if not _NOT_NEEDED.search(row))
        made.tree.write(str(ARTIFACTS_FILE), "[[artifact]]".join(kept))
        file = made.tree.brand.directory / "brand.toml"
        file.write_text(file.read_text().replace('"metal", ', ""))
        made.tree.take_own_key()
        return made

    @classmethod
    def in_directory(cls, directory: Path, monkeypatch: pytest.MonkeyPatch) -> Vendor:
        """Create a plain tree, and point the commands at it."""
        made = cls(small_tree(directory, monkeypatch))
        for module in (
            "commands.releases.cut",
            "commands.releases.channels",
            "commands.releases.promote",
            "commands.releases.refresh",
            "commands.releases.hotfix",
            "commands.releases.keys",
            "commands.releases.add_channel",
            "commands.releases.advise",
            "commands.releases.qualify",
            "commands.releases.repository",
            "commands.releases.repository_copies",
            "commands.releases.rules",
            "commands.releases.verify",
        ):
            monkeypatch.setattr(f"cli.{module}.now", lambda: made.now)
        monkeypatch.setenv("STRAKE_KEYS", str(directory / "keys"))
        monkeypatch.setenv("STRAKE_REPOSITORY", str(directory / "repository"))
        made.has_openssl("3.5-1")
        return made

    def run(self, words: str) -> str:
        """Run a command that must succeed, and return all its output."""
        done = call(*words.split())
        assert done.exception is None, (done.exception, done.output)
        return done.output

    def json(self, words: str) -> Any:
        """Run a command with `--json`."""
        done = call(*words.split(), "--json")
        assert done.exception is None, (done.exception, done.output)
        return json.loads(done.stdout)

    def refused(self, words: str) -> str:
        """Run a command that must fail, and return its error and hint."""
        done = call(*words.split())
        assert done.exit_code != 0, done.output
        return done.exception.render() if isinstance(done.exception, StrakeError) else done.output

    def commit(self, subject: str, path: str, text: str = "changed\n") -> str:
        """Commit one file, and return the commit."""
        self.tree.write(path, text)
        self.tree.git("add", "-A")
        self.tree.git("commit", "-q", "-m", subject)
        return self.tree.git("rev-parse", "HEAD")

    def has_openssl(self, version: str) -> None:
        """Set the version in the next builds. 3.5-2 fixes `CVE`."""
        package = {"version": version, "source": "openssl", "source_version": version}
        changes = [["3.5-2", [CVE]]] if version >= "3.5-2" else []
        self.tree.overrides["packages"] = {"packages": {"libssl": {**package, "changes": changes}}}

    def next_day(self) -> None:
        """Let a day pass, so that the next alpha has a higher BUILD."""
        self.now += datetime.timedelta(days=1)

    def held(self, channel: str) -> list[str]:
        """Return the versions in a channel, newest first."""
        state = self.tree.request().repository.state()
        found = state.channel(channel) if state else None
        return [str(offer.version) for offer in found.offers] if found else []
