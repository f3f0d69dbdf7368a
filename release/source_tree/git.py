"""Access to the git repository of the sources: work tree status, history, commits and clones.

Reads do not depend on the user's git configuration. They use only commands and options whose output
no setting affects, and they ignore `GIT_*` variables that point to another repository. Commits, in
contrast, behave like a manual `git commit`: they use the user's settings, hooks and signing keys,
and may prompt on the terminal.
"""

import getpass
import io
import os
import re
import shlex
import tempfile
from collections.abc import Mapping, Sequence
from contextlib import suppress
from dataclasses import dataclass
from pathlib import Path

from release.errors import ReleaseError
from release.source_tree.worktree_check import modified_paths, parse_tree
from services.lib.errors import StrakeError
from services.lib.proc import Completed, Output, ProgramFailed, run
from services.lib.text.redaction import shown_location

_FETCH_TIMEOUT_S = 60
_REVERTS = re.compile(r"This reverts commit ([0-9a-f]{40,64})")
_REPOSITORY_VARIABLES = re.compile(
    "GIT_(DIR|WORK_TREE|INDEX_FILE|COMMON_DIR|OBJECT_DIRECTORY|ALTERNATE_OBJECT_DIRECTORIES"
    "|NAMESPACE|PREFIX|SHALLOW_FILE|GRAFT_FILE|CONFIG|ATTR_SOURCE|[A-Z]+_PATHSPECS)"
)
"""Variables that a hook, `git rebase --exec` or `git bisect run` sets for its own repository."""

_CONFIG_OVERRIDES = (
    "-c", "core.fsmonitor=false",
    "-c", "core.ignoreCase=false",
    "-c", "core.hooksPath=/dev/null",
    "-c", "core.autocrlf=false",
    "-c", "core.attributesFile=/dev/null",
)  # fmt: skip
"""Overrides for settings that would affect file listings or the content of a checkout."""

_SAFE_DIRECTORY = ("-c", "safe.directory=*")
"""Trust a repository that another user owns. We are already running code from it."""


class GitError(ReleaseError):
    """A git command failed, or the repository is not usable for a release."""


@dataclass(frozen=True, slots=True)
class Commit:
    """A commit, with its ID, commit time (Unix seconds) and subject line."""

    id: str
    time: int
    subject: str


@dataclass(frozen=True, slots=True)
class Change:
    """A commit, with its author date (Unix seconds), whole message and changed paths."""

    id: str
    authored: int
    message: str
    paths: tuple[str, ...]
    parents: tuple[str, ...] = ()

    @property
    def subject(self) -> str:
        """The first line of the message."""
        return self.message.partition("\n")[0]


def reverts(newest_first: Sequence[Change]) -> dict[str, set[str]]:
    """Map each revert in a list to the commits of the list that it undoes.

    If B reverts A, the result is {B: {A}}. If C then reverts B, B no longer undoes anything, and
    the result is {C: {B}}.
    """
    listed = {commit.id for commit in newest_first}
    undone_by: dict[str, set[str]] = {}
    for commit in newest_first:
        undone = listed.intersection(_REVERTS.findall(commit.message))
        if undone and not any(commit.id in others for others in undone_by.values()):
            undone_by[commit.id] = undone
    return undone_by


@dataclass(frozen=True, slots=True)
class WorkTree:
    """A git work tree."""

    root: Path

    def head(self) -> str:
        """Return the commit ID of HEAD. Raises GitError."""
        return self._line("rev-parse", "--verify", "HEAD")

    def tree_id(self) -> str:
        """Return the tree ID of HEAD, which depends only on the content. Raises GitError."""
        return self._line("rev-parse", "--verify", "HEAD^{tree}")

    def uncommitted(self) -> tuple[str, ...]:
        """Return the paths that differ from HEAD, including untracked files.

        Only two things are ignored: paths that match a .gitignore file, and directories whose name
        starts with a dot, which Pants never reads.
        """
        committed = parse_tree(self._git("ls-tree", "-r", "-z", "HEAD"))
        ignored = ("--exclude-per-directory=.gitignore", "--exclude=.*/")
        listed = self._git("ls-files", "-z", "--cached", "--others", *ignored).split(b"\0")
        present = {name for name in map(os.fsdecode, listed) if os.path.lexists(self.root / name)}
        new = present - committed.keys() - {""}
        return tuple(sorted({*new, *modified_paths(self.root, committed)}))

    def changed_since(self, revision: str) -> tuple[str, ...]:
        """Return the paths that changed since HEAD diverged from a revision, committed or not.

        Raises the errors of `merge_base`.
        """
        base = self.merge_base(revision)
        listed = self._git("diff", "--name-only", "--no-renames", "-z", base, "HEAD").split(b"\0")
        return tuple(sorted({*map(os.fsdecode, listed), *self.uncommitted()} - {""}))

    def merge_base(self, revision: str) -> str:
        """Return the commit at which HEAD diverged from a revision.

        Raises:
            GitError: this is no clone, it lacks the revision, or that shares no history with HEAD.
        """
        if not (self.root / ".git").exists():  # Git would take a clone in a directory above.
            raise GitError(
                f"{self.root} is not a git clone, so nothing records what you have changed",
                "work in a clone, or check the whole tree",
                command="./pants lint check test ::",
            )
        try:
            return self._line("merge-base", "--end-of-options", revision, "HEAD")
        except GitError as error:
            raise self._without_merge_base(revision) from error

    def _without_merge_base(self, revision: str) -> GitError:
        """Return the error that says why HEAD cannot be compared with a revision."""
        is_shallow = self.is_shallow()  # This raises git's own error, if the clone is damaged.
        if not self.resolve("HEAD"):
            return GitError(
                "the current branch has no commit to compare with",
                "commit the sources as you got them, and then make your change",
            )
        # The revision may be older than the clone's history: `main~3`, or a commit's ID.
        start = re.split(r"[~^]", revision)[0]
        if is_shallow and (self.resolve(start) or re.fullmatch("[0-9a-f]{7,64}", start)):
            return GitError(
                f"this shallow clone lacks the history between {revision} and HEAD",
                "fetch the history",
                command="git fetch --unshallow",
            )
        if not self.resolve(revision):
            return GitError(
                f"this clone has no branch, tag or commit {revision}",
                "fetch it, or name one from this list",
                command="git branch --all",
            )
        return GitError(
            f"{revision} shares no history with HEAD", "name the commit that you started from"
        )

    def hints_for_hidden(self, paths: Sequence[str]) -> dict[str, str]:
        """Return a hint for each of the uncommitted `paths` that `git status` does not show.

        `uncommitted` disregards the user's git configuration, so it can report a file although `git
        status` says that the tree is clean. A personal ignore file is one cause. The hint names
        that file and its line, or else advises a fresh clone.
        """
        status = ("status", "--porcelain", "-z", "--untracked-files=all", "--no-renames")
        listed = self._run([*self._base_argv(), *status]).stdout.split(b"\0")
        # An entry is two letters of status, a space, and the path.
        shown = {os.fsdecode(entry[3:]) for entry in listed}
        hidden = [path for path in paths if path not in shown]
        stdin = "\0".join(hidden).encode("utf-8", "surrogateescape")
        args = ("check-ignore", "--verbose", "-z", "--stdin")
        matches = self._run([*self._base_argv(), *args], stdin=stdin, check=False).stdout
        # Each match has four fields: the ignore file, its line number, the pattern and the path.
        fields = [os.fsdecode(field) for field in matches.split(b"\0")]
        rules = {
            path: f"the file is ignored by line {line} of {file}: "
            f"run git add --force {shlex.quote(path)}, or remove it"
            for file, line, path in zip(fields[0::4], fields[1::4], fields[3::4], strict=False)
        }
        other = "your git configuration hides this change from git status; cut from a fresh clone"
        return {path: rules.get(path, other) for path in hidden}

    def is_tracked(self, path: Path) -> bool:
        """Return whether git tracks the file. Raises GitError."""
        path = path.resolve()
        root = self.root.resolve()
        return path.is_relative_to(root) and bool(
            self._git("ls-files", "-z", "--", f":(literal){path.relative_to(root)}")
        )

    def ignores(self, path: Path) -> bool:
        """Return whether git ignores a path."""
        argv = [*self._base_argv(), "check-ignore", "--quiet", "--", path]
        return self._run(argv, check=False).returncode == 0

    def is_shallow(self) -> bool:
        """Return whether this clone lacks older commits. Raises GitError."""
        return self._line("rev-parse", "--is-shallow-repository") == "true"

    def require_full_history(self) -> None:
        """Raise GitError if this is a shallow clone, since release notes need the history."""
        if self.is_shallow():
            raise GitError(
                f"{self.root} is a shallow clone: release notes need the full history",
                "fetch the history",
                command="git fetch --unshallow",
            )

    def commit(self, message: str, *paths: Path) -> None:
        """Commit only the given files, tracked or not, with the user's git configuration.

        Without any paths, create an empty commit. Raises GitError.
        """
        names = list(map(str, paths))
        if names:
            # `git commit --only` accepts only files that the index knows.
            self._git("add", "--force", "--intent-to-add", "--", *names)
        chosen = ("--", *names) if names else ("--allow-empty",)
        args = (*self._identity(), "commit", "--quiet", "--only", "-m", message, *chosen)
        try:
            self._run([*self._base_argv(), *args], output=Output.INTERACTIVE)
        except GitError as error:
            hint = f"see git's output above; `git commit` must work in {self.root}"
            what = names[0] if names else repr(message)
            raise GitError(f"{what} cannot be committed: {error.message}", hint) from error

    def author(self) -> str:
        """Return the author of HEAD as `NAME <EMAIL>`. Raises GitError."""
        # rev-list prints a line `commit ID` before the formatted one.
        return self._line("rev-list", "--max-count=1", "--format=%an <%ae>", "HEAD").split("\n")[1]

    def restore(self, path: Path) -> None:
        """Reset a file to its state in HEAD, or remove it if it is new. Git errors are ignored."""
        with suppress(GitError):
            if self._git("ls-tree", "--name-only", "HEAD", "--", str(path)):
                self._git("checkout", "--quiet", "HEAD", "--", str(path))
            else:
                self._git("reset", "--quiet", "--", str(path))
                (self.root / path).unlink(missing_ok=True)

    def read(self, commit: str, path: Path) -> str:
        """Return the text of a file at a commit. Raises GitError."""
        args = ("cat-file", "blob", f"{commit}:{path.as_posix()}")
        return self._git(*args, output=Output.INTERACTIVE).decode("utf-8")

    def log(self, span: str, path: Path | None = None) -> tuple[Commit, ...]:
        """Return the non-merge commits of a revision range, newest first.

        If `path` is given, return only the commits that change it. Raises GitError.
        """
        args = ("rev-list", "--no-merges", "--encoding=UTF-8", "--format=%H%x00%ct%x00%s", span)
        where = ["--", str(path)] if path else ["--"]
        text = self._git(*args, *where, output=Output.INTERACTIVE).decode("utf-8", "replace")
        rows = (line.split("\0", 2) for line in text.split("\n") if "\0" in line)
        return tuple(Commit(commit, int(time), subject) for commit, time, subject in rows)

    def changes(self, span: str, *, merges: bool = False) -> tuple[Change, ...]:
        """Return the commits of a range, children first. A merge has no paths. Raises GitError."""
        args = (
            *(() if merges else ("--no-merges",)),
            "--topo-order",
            "--encoding=UTF-8",
            "--format=%x00%H%x00%at%x00%P%x00%B%x00",
        )
        fields = self._git("rev-list", *args, span, "--").decode("utf-8", "replace").split("\0")
        # Each commit has five fields: rev-list's own header, and the four of the format.
        commits = fields[1::5]
        paths = self._changed_paths(commits)
        rows = zip(commits, fields[2::5], fields[3::5], fields[4::5], strict=True)
        return tuple(
            Change(commit, int(time), message, tuple(paths[commit]), tuple(parents.split()))
            for commit, time, parents, message in rows
        )

    def read_files(self, commit: str, *paths: Path) -> dict[Path, bytes]:
        """Return the content of the files at or below some paths of a commit. Raises GitError."""
        listed = self._git("ls-tree", "-r", "-z", commit, "--", *map(str, paths))
        # An entry is `MODE blob ID`, a tab, and the path.
        entries = [entry.split(b"\t", 1) for entry in listed.split(b"\0") if b" blob " in entry]
        ids = b"".join(header.split()[2] + b"\n" for header, _ in entries)
        batch = io.BytesIO(self._run([*self._base_argv(), "cat-file", "--batch"], stdin=ids).stdout)
        files = {}
        for _, name in entries:
            # Each object is a line that ends in its size, its content, and a newline.
            size = int(batch.readline().split()[2])
            files[Path(os.fsdecode(name))] = batch.read(size + 1)[:-1]
        return files

    def patch_ids(self, commits: Sequence[str]) -> dict[str, str]:
        """Return a digest of the lines that each commit changes, by commit. Raises GitError."""
        diffs = self._diffs(commits, "--patch", "--unified=0", "--full-index", "--no-ext-diff")
        listed = self._run([*self._base_argv(), "patch-id", "--stable"], stdin=diffs).text
        return {commit: digest for digest, commit in map(str.split, listed.splitlines())}

    def differing_paths(self, one: str, other: str) -> frozenset[str]:
        """Return the paths that differ between two commits. Raises GitError."""
        listed = self._git("diff-tree", "-r", "--no-renames", "--name-only", "-z", one, other)
        return frozenset(map(os.fsdecode, listed.split(b"\0"))) - {""}

    def is_ancestor(self, commit: str, of: str) -> bool:
        """Return whether `of` is `commit` or descends from it. Raises GitError."""
        return not self._git("rev-list", "--max-count=1", f"{of}..{commit}", "--")

    def resolve(self, reference: str) -> str:
        """Return the commit that a reference names, or "" if there is none."""
        with suppress(GitError):
            return self._line("rev-parse", "--verify", "--quiet", f"{reference}^{{commit}}")
        return ""

    def branch(self) -> str:
        """Return the name of the current branch, or "" if HEAD is on none."""
        with suppress(GitError):
            return self._line("symbolic-ref", "--quiet", "HEAD").removeprefix("refs/heads/")
        return ""

    def default_branch(self) -> str:
        """Return the name of the default branch of `origin`, or "" if it is not known."""
        with suppress(GitError):
            head = self._line("symbolic-ref", "--quiet", "refs/remotes/origin/HEAD")
            return head.removeprefix("refs/remotes/origin/")
        return ""

    def tips(self) -> tuple[str, ...]:
        """Return the commits of HEAD and all tags and branches, newest first. Raises GitError."""
        return tuple(self._line("rev-list", "--no-walk", "--all").split())

    def switch(self, branch: str, start: str = "") -> None:
        """Check out a branch. With `start`, create it at that commit. Raises GitError."""
        target = ("-c", branch, start) if start else (branch,)
        self._git("switch", "--quiet", "--no-guess", *target)

    def delete_branch(self, branch: str) -> None:
        """Delete a branch, merged or not. Raises GitError."""
        self._git("branch", "--quiet", "-D", branch)

    def take(self, commit: str, path: Path) -> None:
        """Put a commit's files below `path` into the work tree and the index. Raises GitError."""
        self._git("checkout", "--quiet", commit, "--", str(path))

    def annotate(self, name: str, commit: str, message: str) -> None:
        """Create an annotated tag, with the user's git configuration. Raises GitError."""
        args = (*self._identity(), "tag", "--annotate", "--message", message, name, commit)
        self._run([*self._base_argv(), *args], output=Output.INTERACTIVE)

    def fetch_origin(self) -> None:
        """Fetch all branches and tags of `origin`, even in a single-branch clone.

        Raises GitError.
        """
        references = ("+refs/heads/*:refs/remotes/origin/*", "refs/tags/*:refs/tags/*")
        self._git("fetch", "--quiet", "origin", *references, output=Output.INTERACTIVE)

    def try_fetch_origin(self) -> bool:
        """Fetch the branches of `origin` without a prompt or a long wait. Return True if done."""
        args = ("fetch", "--quiet", "origin", "+refs/heads/*:refs/remotes/origin/*")
        with suppress(StrakeError):
            self._run([*self._base_argv(), *_CONFIG_OVERRIDES, *args], timeout=_FETCH_TIMEOUT_S)
            return True
        return False

    def push(self, *refspecs: str, dry_run: bool = False) -> None:
        """Push to `origin`. git itself prints why that fails. Raises GitError."""
        options = ["--dry-run"] if dry_run else []
        self._git("push", "--quiet", *options, "origin", *refspecs, output=Output.INTERACTIVE)

    def merged(self, first: str, second: str, message: str) -> str:
        """Return a merge of two commits, made in a temporary work tree. Raises GitError."""
        with tempfile.TemporaryDirectory(prefix="strake-merge-") as name:
            self._git("worktree", "add", "--quiet", "--detach", name, first)
            try:
                scratch = WorkTree(Path(name))
                scratch._git(
                    *self._identity(), "merge", "--quiet", "--no-ff", "--message", message, second
                )
                return scratch.head()
            finally:
                self._git("worktree", "remove", "--force", name)

    def annotated_tags(self, pattern: str) -> dict[str, str]:
        """Return the message of each annotated tag that matches a glob. Raises GitError."""
        layout = "--format=%(objecttype)%00%(refname:strip=2)%00%(contents)%00"
        fields = self._line("for-each-ref", layout, f"refs/tags/{pattern}").split("\0")
        # Each tag has three fields: its object type, its name and its message. The type of a
        # lightweight tag is `commit`.
        rows = zip(fields[::3], fields[1::3], fields[2::3], strict=False)
        return {name: message for kind, name, message in rows if kind.strip() == "tag"}

    def ancestry(self, commit: str) -> tuple[str, ...]:
        """Return the IDs of a commit and all its ancestors, parents first. Raises GitError."""
        return tuple(self._line("rev-list", "--topo-order", "--reverse", commit, "--").split())

    def read_object(self, kind: str, name: str) -> bytes:
        """Return the raw content of a `commit`, `tree` or `blob` object. Raises GitError."""
        return self._git("cat-file", kind, name)

    def write_object(self, kind: str, content: bytes) -> str:
        """Write an object to the object database and return its ID. Raises GitError."""
        args = ("hash-object", "-t", kind, "-w", "--stdin")
        return os.fsdecode(self._run([*self._base_argv(), *args], stdin=content).stdout).strip()

    def has_commit(self, commit: str) -> bool:
        """Return whether the commit exists in this repository."""
        with suppress(GitError):
            self._git("cat-file", "-e", f"{commit}^{{commit}}")
            return True
        return False

    def has_path(self, commit: str, path: Path) -> bool:
        """Return whether the commit exists and contains a file or directory at `path`."""
        with suppress(GitError):
            self._git("cat-file", "-e", f"{commit}:{path.as_posix()}")
            return True
        return False

    def fast_import(self, stream: bytes) -> str:
        """Feed a stream to git-fast-import(1) and return its output. Raises GitError."""
        args = [*self._base_argv(), *_CONFIG_OVERRIDES, "fast-import", "--quiet", "--force"]
        return os.fsdecode(self._run(args, stdin=stream).stdout).strip()

    def tag(self, name: str, commit: str) -> None:
        """Create or move a lightweight tag. Raises GitError."""
        self._git("update-ref", f"refs/tags/{name}", commit)

    def fetch(self, source: Path | str, commit: str) -> str:
        """Fetch a commit and its ancestors from `source` and return its ID. Raises GitError."""
        # A local source may belong to another user. Fetching by ID needs version 2 of the protocol.
        serve = shlex.join(["git", *_SAFE_DIRECTORY, "upload-pack"])
        # SSH servers accept only the standard upload-pack command.
        is_local = str(source).startswith(("/", "file://"))
        upload_pack = ("--upload-pack", serve) if is_local else ()
        args = ("fetch", "--quiet", "--no-tags", *upload_pack)
        self._git(
            "-c", "protocol.version=2", *args, "--", str(source), commit, output=Output.INTERACTIVE
        )
        return self._line("rev-parse", "--verify", "FETCH_HEAD^{commit}")

    def init(self) -> None:
        """Initialize a repository in the directory, if needed. Raises GitError, OSError."""
        self.root.mkdir(parents=True, exist_ok=True)
        # Commits are fetched between repositories, so all of them must use the same hash algorithm.
        self._run(
            [*self._base_argv(), "init", "--quiet", "--template="], env={"GIT_DEFAULT_HASH": "sha1"}
        )

    def check_out(self, commit: str) -> None:
        """Check out a commit with a detached HEAD, discarding local changes. Raises GitError."""
        self._git("checkout", "--quiet", "--force", "--detach", commit, "--")

    def fast_forward(self, commit: str) -> None:
        """Fast-forward the current branch to a commit. Raises GitError."""
        self._git("merge", "--quiet", "--ff-only", commit)

    def files(self) -> tuple[str, ...]:
        """Return the files in the work tree that .gitignore does not exclude. Raises GitError."""
        args = ("ls-files", "-z", "--cached", "--others", "--exclude-per-directory=.gitignore")
        listed = map(os.fsdecode, self._git(*args).split(b"\0"))
        return tuple(
            sorted({name for name in listed if name and os.path.lexists(self.root / name)})
        )

    def origin(self) -> str:
        """Return the URL of the `origin` remote without credentials, or "" if there is none."""
        return shown_location(self._setting("remote.origin.url"))

    def origin_if_pushed(self) -> str:
        """Return the URL of `origin` if one of its branches contains HEAD, otherwise ""."""
        args = ("for-each-ref", "--count=1", "--contains=HEAD", "refs/remotes/origin")
        return self.origin() if self._git(*args) else ""

    def clone(self, commit: str, target: Path) -> WorkTree:
        """Create a clean clone at a commit. The clone shares no files with this repository.

        The commit need not be on a branch, so a commit that was fetched by ID works too.

        Raises:
            GitError: the commit does not exist here, or cloning failed.
        """
        try:
            self._git("cat-file", "-e", f"{commit}^{{commit}}")
        except GitError as error:
            raise GitError(
                f"commit {commit[:12]} is not in {self.root}",
                "fetch it with git from the repository in which the release was cut",
            ) from error
        self.require_full_history()
        copy = WorkTree(target)
        no_user_config = {"HOME": "/nonexistent", "XDG_CONFIG_HOME": "/nonexistent"}
        no_user_config |= {"GIT_CONFIG_GLOBAL": "/dev/null", "GIT_CONFIG_NOSYSTEM": "1"}
        # upload-pack must also trust a directory that another user owns. Fetching a commit by ID
        # needs version 2 of the git protocol.
        serve = shlex.join(["git", *_SAFE_DIRECTORY, "upload-pack"])
        fetch = ["-c", "protocol.version=2", "fetch", "--quiet", "--upload-pack", serve]
        self._run(["git", "init", "--quiet", "--template=", target], env=no_user_config)
        for args in ([*fetch, self.root, commit], ["checkout", "--quiet", "--detach", commit]):
            self._run([*copy._base_argv(), *_CONFIG_OVERRIDES, *args], env=no_user_config)
        return copy

    def _changed_paths(self, commits: Sequence[str]) -> dict[str, list[str]]:
        """Return the paths that each commit changes."""
        paths: dict[str, list[str]] = {commit: [] for commit in commits}
        # The output has a commit's ID, then the paths that it changes, then the next ID.
        current: list[str] = []
        for word in map(os.fsdecode, self._diffs(commits, "--name-only", "-z").split(b"\0")):
            if word in paths:
                current = paths[word]
            elif word:
                current.append(word)
        return paths

    def _diffs(self, commits: Sequence[str], *options: str) -> bytes:
        """Return the ID and the diff of each commit that changes anything."""
        args = ("diff-tree", "--stdin", "-r", "--root", "--no-renames", *options)
        given = "".join(f"{commit}\n" for commit in commits).encode()
        return self._run([*self._base_argv(), *_CONFIG_OVERRIDES, *args], stdin=given).stdout

    def _identity(self) -> tuple[str, ...]:
        """Return `-c` options that supply a default name and email if git has no identity.

        Return no options if `user.useConfigOnly` is set.
        """
        with suppress(GitError):  # `git var` fails if git cannot work out a name and an email.
            for person in ("AUTHOR", "COMMITTER"):
                self._line("var", f"GIT_{person}_IDENT")
            return ()
        if self._setting("user.useConfigOnly", "--type=bool") == "true":
            return ()
        login = getpass.getuser()
        defaults = {"user.name": login, "user.email": f"{login}@localhost"}
        missing = [f"{name}={value}" for name, value in defaults.items() if not self._setting(name)]
        return tuple(word for setting in missing for word in ("-c", setting))

    def _setting(self, name: str, *options: str) -> str:
        """Return the value of a git setting, or "" if it is not set."""
        with suppress(GitError):
            return self._line("config", *options, "--get", name)
        return ""

    def _line(self, *args: str) -> str:
        return os.fsdecode(self._git(*args)).strip()

    def _git(self, *args: str, output: Output = Output.CAPTURE) -> bytes:
        """Run a git command and return its stdout.

        Use `Output.INTERACTIVE` for commands that may fetch objects in a partial clone, so that git
        can prompt for credentials.
        """
        return self._run([*self._base_argv(), *_CONFIG_OVERRIDES, *args], output=output).stdout

    def _base_argv(self) -> list[str | Path]:
        return ["git", "-C", self.root, *_SAFE_DIRECTORY]

    def _run(
        self,
        argv: Sequence[str | Path],
        *,
        env: Mapping[str, str] | None = None,
        stdin: bytes = b"",
        output: Output = Output.CAPTURE,
        check: bool = True,
        timeout: float | None = None,
    ) -> Completed:
        base = {
            name: value
            for name, value in os.environ.items()
            if not _REPOSITORY_VARIABLES.fullmatch(name)
        }
        base["GIT_NO_REPLACE_OBJECTS"] = "1"
        if output is Output.CAPTURE:
            # With captured output git cannot prompt. It also must not wait for the index lock.
            base |= {"GIT_TERMINAL_PROMPT": "0", "GIT_OPTIONAL_LOCKS": "0"}
        try:
            return run(
                argv, env=env, base=base, stdin=stdin, output=output, check=check, timeout=timeout
            )
        except ProgramFailed as failure:
            lines = failure.tail.strip().splitlines()
            reason = lines[-1].removeprefix("fatal: ") if lines else "no reason given"
            hint = ""
            if reason.startswith("not a git repository"):
                hint = "a release is built from a commit; clone the sources with git"
            raise GitError(f"git: {reason}", hint) from failure
