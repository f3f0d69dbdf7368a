"""Put source code into a work directory, and read files from it without trusting it."""

from __future__ import annotations

import os
import re
import shutil
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import Protocol

from services.containers import urls
from services.containers.api.errors import Invalid
from services.containers.build.steps import StepFailed, Steps
from services.lib import proc
from services.lib.text import textfile

CLONE = ("git", "-c", "init.defaultBranch=master", "clone", "--quiet", "--no-local", "--template=")
_GIT_URL = re.compile(r"(https?|git|ssh|file)://.+|[\w.@\[][\w.@\[\]:-]*:(?![:/]/|:).+", re.I)
_GIT_ENV = {
    "GIT_TERMINAL_PROMPT": "0",
    "GIT_SSH_COMMAND": "ssh -o BatchMode=yes -o ConnectTimeout=30",
    "GIT_HTTP_LOW_SPEED_LIMIT": "1",
    "GIT_HTTP_LOW_SPEED_TIME": "60",
}
_PRINT_LOGIN = '!f() { printf "username=%s\\npassword=%s\\n" "$GEAR_USER" "$GEAR_PASSWORD"; }; f'
_LFS_POINTER_START = b"version https://git-lfs.github.com/spec/"
_HINTS = (
    (
        r"verification failed: certificate|certificate verification|SSL certificate problem",
        "if the server has a private CA, add it to the host with update-ca-certificates",
    ),
    (
        r"Host key verification|Permission denied \(",
        "Git uses root's keys and known hosts, so check that `sudo ssh USER@HOST` logs in",
    ),
)


class Fetch(Protocol):
    def __call__(self, steps: Steps, target: Path, /) -> str:
        """Create the directory `target` with the source in it. Return the commit ID, if any."""


def is_git_url(text: str) -> bool:
    """Return whether a text is a URL that Git can clone, including `HOST:PATH` for ssh."""
    names_remote_helper = re.match(r"[\w+]+::", text)  # Such as ext::COMMAND.
    return bool(_GIT_URL.fullmatch(text)) and not names_remote_helper


def check_location(location: str) -> None:
    """Raise Invalid unless `location` is a Git URL or the absolute path of a directory."""
    shown = urls.shown(location)
    if location.startswith("/"):
        if not os.path.isdir(location):
            raise Invalid(f"{location} is not a directory", "name a directory or a Git URL")
    elif not is_git_url(location) or not location.isprintable():
        raise Invalid(f"{shown!r} is neither a Git URL nor the absolute path of a directory")
    elif "://" in location and not urls.parse_http(location) and shown != location:
        raise Invalid(f"{shown} has a password, which Git uses only with http and https")


def check_ref(ref: str) -> None:
    if not re.fullmatch(r"[^\s:?*\[\\+-][^\s:?*\[\\]*", ref) or not ref.isprintable():
        raise Invalid(f"{ref!r} is not a branch, a tag or a commit")


def remote(location: str) -> tuple[str, dict[str, str]]:
    """Return the argument and the environment with which Git reaches a repository.

    A password is passed in the environment, and only for the URL's own server. It is then in no
    command line and no file.
    """
    env = dict(_GIT_ENV)
    credential_helpers = []
    if location.startswith(("/", "file://")):
        # The administrator named the repository, so it may belong to another user. Run as root,
        # Git accepts a repository whose owner is SUDO_UID.
        env["SUDO_UID"] = str(_owner(location.removeprefix("file://")))
    if http := urls.parse_http(location):
        location = http.bare
        if http.user or http.password:
            env |= {"GEAR_USER": http.user, "GEAR_PASSWORD": http.password}
            # The empty value turns off the host's own helpers, which might store the password.
            credential_helpers = ["", _PRINT_LOGIN]
        for index, value in enumerate(credential_helpers):
            env[f"GIT_CONFIG_KEY_{index}"] = f"credential.{http.origin}.helper"
            env[f"GIT_CONFIG_VALUE_{index}"] = value
    return location, env | {"GIT_CONFIG_COUNT": str(len(credential_helpers))}


def _owner(path: str) -> int:
    return os.stat(path).st_uid if os.path.exists(path) else 0


def fetch(location: str, ref: str, steps: Steps, target: Path) -> str:
    """Copy a directory as it is, or clone a repository. See `Fetch`."""
    directory = Path(location)
    is_bare = (directory / "HEAD").is_file() and (directory / "objects").is_dir()
    if not location.startswith("/") or ref or is_bare:
        return _clone(location, ref, steps, target)
    if target.resolve().is_relative_to(directory.resolve()):
        raise Invalid(f"{location} contains the directory in which gear builds")
    steps.say(f"Copying {location}")
    try:
        shutil.copytree(directory, target, symlinks=True, ignore=_not_source)
    except shutil.Error as error:
        _source, _target, reason = error.args[0][0]  # The first of the files that failed.
        raise Invalid(f"cannot copy {location}: {reason}") from None
    return ""


def _not_source(directory: str, names: list[str]) -> list[str]:
    """Select Git's own data, sockets, pipes and devices."""
    paths = (Path(directory, name) for name in names)
    return [
        path.name
        for path in paths
        if path.name == ".git" or not (path.is_symlink() or path.is_file() or path.is_dir())
    ]


def _clone(location: str, ref: str, steps: Steps, target: Path) -> str:
    shown = urls.shown(location)
    url, env = remote(location)
    steps.say(f"Cloning {shown}")

    def clone(*options: str) -> None:
        argv = [*CLONE, "--no-checkout", *options, "--", url]
        try:
            steps.run(f"cloning {shown}", [*argv, target], env=env)
        except StepFailed as error:
            raise StepFailed(error.message, _hint_for(error.message)) from None

    try:
        clone(*([] if ref else ["--depth=1"]))
    except StepFailed as error:
        if "shallow" not in error.message:
            raise
        clone()  # A plain web server cannot send a part of the history.
    commit = resolve(target, [f"origin/{ref}", ref] if ref else ["HEAD"])
    if ref and not commit:
        # A clone has only branches and tags, and not refs such as refs/pull/1/head.
        try:
            argv = ["git", "-C", str(target), "fetch", "--quiet", "origin", ref]
            steps.run("fetching", argv, env=env, on_line=lambda line: None)
        except StepFailed:
            raise Invalid(f"{shown} has no branch, tag or commit {ref}") from None
        commit = resolve(target, ["FETCH_HEAD"])
    if not commit:
        raise Invalid(f"{shown} has no commit on its default branch", "name a branch with --ref")
    check_out(steps, target, commit, env)
    return commit


def _hint_for(message: str) -> str:
    return next((hint for pattern, hint in _HINTS if re.search(pattern, message)), "")


def resolve(repository: Path, names: Sequence[str]) -> str:
    """Return the commit ID of the first name that the repository has, or an empty string."""
    for name in names:
        argv = ["git", "-C", str(repository), "rev-parse", "-q", "--verify", f"{name}^{{commit}}"]
        if (done := proc.run(argv, check=False)).returncode == 0:
            return done.text.strip()
    return ""


def check_out(
    steps: Steps,
    clone: Path,
    commit: str,
    env: Mapping[str, str],
    download: Callable[..., None] | None = None,
) -> None:
    """Check out a commit with its submodules, and remove Git's own data.

    Args:
        download: replaces `steps.run` for the command that fetches the submodules.
    """
    git = ["git", "-C", str(clone)]
    steps.run("the checkout", [*git, "checkout", "--quiet", "--detach", commit], env=env)
    if (clone / ".gitmodules").exists():
        update = [*git, "submodule", "update", "--init", "--recursive"]
        run = download or steps.run
        run("fetching the submodules", update, env={**_GIT_ENV, **env})
    for parent, directories, names in os.walk(clone):
        if ".git" in directories:
            directories.remove(".git")
            shutil.rmtree(Path(parent, ".git"))
        elif ".git" in names:
            Path(parent, ".git").unlink()


def lfs_pointer(source: Path) -> str:
    """Return the path of a file that Git LFS should have replaced, or an empty string."""
    for parent, _, names in os.walk(source):
        for path in (Path(parent, name) for name in sorted(names)):
            is_small = not path.is_symlink() and path.is_file() and path.stat().st_size < 1024
            if is_small and path.read_bytes().startswith(_LFS_POINTER_START):
                return str(path.relative_to(source))
    return ""


def find(source: Path, *names: str) -> Path | None:
    """Return the first of the named files that the source has.

    Raises:
        Invalid: it is a symlink that leads out of the source, to a file of the host.
    """
    for name in names:
        path = Path(os.path.realpath(source / name))
        if not path.is_relative_to(source.resolve()):
            raise Invalid(f"{name} is a symbolic link that leads out of the source")
        if path.is_file():
            return path
    return None


def read_text(source: Path, *names: str) -> str:
    """Return the text of the first of the named files that the source has, or an empty string."""
    for name in names:
        if path := find(source, name):
            return textfile.decode(path.read_bytes(), name, Invalid)
    return ""
