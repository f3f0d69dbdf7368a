"""A mock of a CI platform without its runners: a git server, settings and identity tokens.

The repository is private, and `main` and the hotfix branches are protected as the manual advises.
git reaches it through programs in `PATH` that stand for SSH and HTTPS, so it needs no network.
"""

from collections.abc import Callable
from dataclasses import dataclass, field
from email.message import Message
from pathlib import Path
from typing import Any
from urllib.parse import parse_qs, urlsplit

from release.signing.keys.service.testkit import MockService, Reply
from services.lib.proc import run

PROJECT = "forge.example.org/acme/os"
JOB_TOKEN = "dummy-job-token"
RELEASE_LOGIN = "dummy-release-login"
"""The deploy key or the access token that may bypass the protection."""

_HOOK = f"""\
while read -r _ _ name; do
  case $name:${{LOGIN:-administrator}} in
    *:administrator | *:{RELEASE_LOGIN}) ;;
    refs/heads/main:* | refs/heads/hotfix/*) echo "$name is protected" >&2; exit 1 ;;
  esac
done
"""
"""The pre-receive hook. A push without LOGIN comes straight from the test, as administrator."""
_SERVE = """\
[ -n "$LOGIN" ] || { echo "authentication failed" >&2; exit 1; }
exec env -i PATH="$PATH" LOGIN="$LOGIN" git "${service#git-}" "$(dirname "$0")/../origin.git"
"""
_SSH = f'LOGIN=$(cat "$1") service=${{3%% *}}\n{_SERVE}'
"""A mock of ssh. Its arguments are a key file, whose text is the login, a host and a command."""
_HTTPS = f"""\
read -r _ && printf 'connect\\n\\n' && read -r _ service && echo
case $2 in *@*) LOGIN=${{2%@*}} LOGIN=${{LOGIN##*:}} ;; *) LOGIN= ;; esac
{_SERVE}"""
"""A git remote helper for URLs like forge://user:password@host, as a mock of HTTPS.

It offers git the capability `connect`, reads which service git wants, and takes the URL's password
as the login.
"""

IssueToken = Callable[[str, str, str], str]
"""Returns the identity token for an audience, an environment, and a pipeline's URL with its ref."""


def write_program(path: Path, script: str) -> None:
    """Write an executable bash script."""
    path.parent.mkdir(parents=True, exist_ok=True)
    path.write_text(f"#!/bin/bash\n{script}")
    path.chmod(0o755)


@dataclass
class Forge:
    """A project in `directory`. `secrets` holds the secrets of each environment."""

    directory: Path
    issue_token: IssueToken
    variables: dict[str, str] = field(default_factory=dict)
    secrets: dict[str, dict[str, str]] = field(default_factory=dict)

    def __post_init__(self) -> None:
        run(["git", "init", "-q", "--bare", "-b", "main", self.origin])
        write_program(self.origin / "hooks/pre-receive", _HOOK)
        write_program(self.programs / "forge-ssh", _SSH)
        write_program(self.programs / "git-remote-forge", _HTTPS)

    @property
    def origin(self) -> Path:
        """The repository. An administrator pushes to this path."""
        return self.directory / "origin.git"

    @property
    def programs(self) -> Path:
        """The directory that jobs need in `PATH`."""
        return self.directory / "bin"


class GitHubTokenService(MockService):
    """Gives one job its identity tokens."""

    def __init__(self, token_for: Callable[[str], str]) -> None:
        super().__init__()
        self._token_for = token_for

    def handle(self, path: str, headers: Message, body: Any) -> Reply:
        """Answer a request."""
        return 200, {"value": self._token_for(parse_qs(urlsplit(path).query)["audience"][0])}
