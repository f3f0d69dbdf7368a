"""LLB, BuildKit's build graph, for builds without a Dockerfile.

    source = llb.local(Path("app"), exclude=[".git"])
    built = llb.image("golang:1.24").run("cd /src && go build -o /app", mounts={"/src": source})
    client.build(llb.scratch().copy(built, "/app", "/app"), outputs=[...])

A `State` is a file system, with the variables, directory and user for the commands that run on it.
States are immutable: each method returns a new one. Only what the result depends on is built, and
independent steps run in parallel.
"""

from __future__ import annotations

import hashlib
import json
import os
import posixpath
import shlex
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from pathlib import Path
from typing import Literal

from services.lib.buildkit.errors import BuildKitError
from services.lib.buildkit_api import ops_pb2 as pb

Network = Literal["default", "host", "none"]

_PATH = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"
_NETWORKS = {"default": pb.Exec.DEFAULT, "host": pb.Exec.HOST, "none": pb.Exec.NONE}
_NONE = -1
"""LLB's value for "not set".

As an index, it means that there is no input or no output. As a mode or a time, it keeps the
default, which for a copy is that of the source file.
"""


@dataclass(frozen=True, slots=True, eq=False)
class _Node:
    """One operation of the graph, with the nodes whose results it reads.

    `name` is shown in the progress output. `directory` is set only for a `local` source.
    """

    op: pb.Op
    name: str
    inputs: tuple[_Node, ...] = field(default=(), repr=False)
    no_cache: bool = False
    directory: Path | None = None


@dataclass(frozen=True, slots=True)
class Secret:
    """A mount of the secret with this ID, as a file."""

    id: str
    mode: int = 0o400


@dataclass(frozen=True, slots=True)
class Ssh:
    """A mount of the socket of the SSH agent with this ID. It also sets `SSH_AUTH_SOCK`."""

    id: str = "default"
    mode: int = 0o600


@dataclass(frozen=True, slots=True)
class CacheDirectory:
    """A mount of a directory that the daemon keeps between builds."""

    id: str


@dataclass(frozen=True, slots=True)
class Tmpfs:
    """A mount of an empty directory in memory."""


@dataclass(frozen=True, slots=True)
class State:
    """A file system and the settings for commands. Relative paths start at the `workdir`."""

    _node: _Node | None = None
    """The operation that produces the files, or None for an empty file system."""
    _env: Mapping[str, str] = field(default_factory=lambda: {"PATH": _PATH})
    _cwd: str = "/"
    _user: str = ""

    def env(self, **variables: str) -> State:
        """Set variables for later commands."""
        return replace(self, _env={**self._env, **variables})

    def workdir(self, path: str) -> State:
        """Set the directory of later commands and paths."""
        return replace(self, _cwd=self._path(path))

    def user(self, user: str) -> State:
        """Set the user of later commands: a name or an ID, optionally followed by `:GROUP`."""
        return replace(self, _user=user)

    def run(
        self,
        command: str | Sequence[str],
        *,
        mounts: Mapping[str, State | Secret | Ssh | CacheDirectory | Tmpfs] | None = None,
        network: Network = "default",
        no_cache: bool = False,
        name: str = "",
    ) -> State:
        """Run a command, and keep its changes. A string is run by `/bin/sh -c`.

        `mounts` maps paths to what appears there during the command. A `State` is read-only.
        """
        argv = ["/bin/sh", "-c", command] if isinstance(command, str) else list(command)
        if not argv:
            raise BuildKitError("the command to run is empty")
        if network not in _NETWORKS:
            raise BuildKitError(f"{network} is not a network", "use default, host or none")
        inputs: list[_Node] = []
        env = dict(self._env)
        table = [pb.Mount(input=_index(inputs, self), dest="/")]
        absolute = ((self._path(path), mounted) for path, mounted in (mounts or {}).items())
        for dest, source in sorted(absolute):
            table.append(_mount(dest, source, inputs))
            if isinstance(source, Ssh):
                env.setdefault("SSH_AUTH_SOCK", dest)
        process = pb.Process(
            args=argv,
            env=[f"{key}={value}" for key, value in env.items()],
            cwd=self._cwd,
            user=self._user,
            remove_mount_stubs_recursive=True,
        )
        op = pb.Op(exec=pb.Exec(process=process, mounts=table, network=_NETWORKS[network]))
        name = name or f"run {command if isinstance(command, str) else shlex.join(argv)}"
        return replace(self, _node=_Node(op, name, tuple(inputs), no_cache))

    def copy(
        self,
        source: State,
        path: str,
        dest: str,
        *,
        mode: int | None = None,
        owner: tuple[int, int] | None = None,
    ) -> State:
        """Copy as `COPY` does: `path` may have wildcards, and a directory gives its content."""
        action = pb.Copy(
            src=source._path(path),
            dest=self._path(dest) + ("/" if dest.endswith("/") else ""),
            owner=_owner(owner),
            mode=_NONE if mode is None else mode,
            follow_symlink=True,
            dir_copy_contents=True,
            create_dest_path=True,
            allow_wildcard=True,
            timestamp=_NONE,
        )
        return self._change(f"copy {path} {dest}", pb.Action(copy=action), source)

    def mkfile(
        self,
        path: str,
        data: bytes | str,
        *,
        mode: int = 0o644,
        owner: tuple[int, int] | None = None,
    ) -> State:
        """Create a file in an existing directory."""
        data = data.encode() if isinstance(data, str) else data
        action = pb.MakeFile(
            path=self._path(path), mode=mode, data=data, owner=_owner(owner), timestamp=_NONE
        )
        return self._change(f"mkfile {path}", pb.Action(mkfile=action))

    def mkdir(self, path: str, *, mode: int = 0o755, owner: tuple[int, int] | None = None) -> State:
        """Create a directory and its parents."""
        action = pb.MakeDirectory(
            path=self._path(path),
            mode=mode,
            make_parents=True,
            owner=_owner(owner),
            timestamp=_NONE,
        )
        return self._change(f"mkdir {path}", pb.Action(mkdir=action))

    def rm(self, path: str, *, missing_ok: bool = False) -> State:
        """Remove a file or a directory tree."""
        action = pb.Remove(path=self._path(path), allow_not_found=missing_ok)
        return self._change(f"rm {path}", pb.Action(rm=action))

    def _path(self, path: str) -> str:
        return posixpath.normpath(posixpath.join(self._cwd, path))

    def _change(self, name: str, action: pb.Action, source: State | None = None) -> State:
        inputs: list[_Node] = []
        action.input = _index(inputs, self)
        action.secondary_input = _index(inputs, source) if source else _NONE
        op = pb.Op(file=pb.File(actions=[action]))
        return replace(self, _node=_Node(op, name, tuple(inputs)))


def scratch() -> State:
    """Return an empty file system."""
    return State()


def image(name: str, *, pull: bool = False) -> State:
    """Return the files of an image. Its variables, directory and user are not inherited."""
    # Complete the name as Docker does: `golang` gets the default registry, `library/` and
    # `:latest`.
    first, slash, _ = name.partition("/")
    looks_like_host = "." in first or ":" in first or first == "localhost"
    if not (slash and looks_like_host):
        name = f"docker.io/{name}"
    if name.startswith("docker.io/") and name.count("/") == 1:
        name = name.replace("/", "/library/")
    if ":" not in name.rpartition("/")[2]:
        name += ":latest"
    return _source(f"docker-image://{name}", {"image.resolvemode": "pull"} if pull else {})


def local(directory: Path, *, include: Sequence[str] = (), exclude: Sequence[str] = ()) -> State:
    """Return the files of a directory of the client. The patterns are those of `.dockerignore`."""
    directory = Path(directory).absolute()
    lists = {"local.includepattern": include, "local.excludepatterns": exclude}
    attrs = {key: json.dumps(list(patterns)) for key, patterns in lists.items() if patterns}
    name = hashlib.sha256(os.fsencode(directory)).hexdigest()[:16]
    op = pb.Op(source=pb.Source(identifier=f"local://{name}", attrs=attrs))
    return State(_Node(op, f"load {str(directory)!r}", directory=directory))


def git(url: str, ref: str = "") -> State:
    """Return the files of a branch, tag or commit in a Git repository."""
    # The identifier is the URL without its scheme and its login.
    place = url.rpartition("://")[2].rpartition("@")[2]
    return _source(f"git://{place}" + (f"#{ref}" if ref else ""), {"git.fullurl": url})


def http(url: str, filename: str, *, checksum: str = "") -> State:
    """Return a file system with one downloaded file. `checksum` is `sha256:` and its digest."""
    return _source(
        url, {"http.filename": filename} | ({"http.checksum": checksum} if checksum else {})
    )


def merge(states: Iterable[State]) -> State:
    """Return the layers of several states on top of each other, with the settings of the first."""
    states = list(states) or [scratch()]
    nodes = tuple(state._node for state in states if state._node)
    if len(nodes) <= 1:
        return replace(states[0], _node=nodes[0] if nodes else None)
    op = pb.Op(merge=pb.Merge(inputs=[pb.Operand(input=index) for index in range(len(nodes))]))
    return replace(states[0], _node=_Node(op, "merge", nodes))


def diff(lower: State, upper: State) -> State:
    """Return the changes that lead from `lower` to `upper`."""
    if lower._node is None:
        return upper
    inputs: list[_Node] = []
    below, above = (pb.Operand(input=_index(inputs, state)) for state in (lower, upper))
    op = pb.Op(diff=pb.Diff(lower=below, upper=above))
    return replace(upper, _node=_Node(op, "diff", tuple(inputs)))


@dataclass(frozen=True, slots=True)
class Marshalled:
    """A graph as the daemon takes it, with the directories that it reads, by name."""

    definition: pb.Definition
    directories: Mapping[str, Path]
    uses_host_network: bool


def marshal(state: State, platform: str, *, host_network: bool = False) -> Marshalled:
    """Serialise a graph. With `host_network`, that is the default network of commands."""
    system, _, machine = platform.partition("/")
    architecture, _, variant = machine.partition("/")
    if not system or not architecture:
        raise BuildKitError(f"{platform} is not a platform", "write it as linux/amd64")
    definition = pb.Definition()
    directories = {}
    uses_host = False
    digests: dict[_Node, str] = {}
    # An empty file system has no operation, but the graph needs one as its result.
    result = state._node or state.mkdir("/")._node
    assert result
    # LLB ends with an empty operation that names the result. Each operation refers to its inputs by
    # digest, so those are serialised first.
    for node in _inputs_first(_Node(pb.Op(), "", (result,))):
        op = pb.Op(inputs=[pb.Input(digest=digests[needed]) for needed in node.inputs])
        op.MergeFrom(node.op)
        if op.HasField("exec") and host_network and op.exec.network == pb.Exec.DEFAULT:
            op.exec.network = pb.Exec.HOST
        if op.HasField("exec") or op.source.identifier.startswith("docker-image:"):
            op.platform.CopyFrom(pb.Platform(os=system, architecture=architecture, variant=variant))
        if node.directory:
            directories[op.source.identifier.removeprefix("local://")] = node.directory
        uses_host |= op.exec.network == pb.Exec.HOST
        data = op.SerializeToString(deterministic=True)
        digest = f"sha256:{hashlib.sha256(data).hexdigest()}"
        digests[node] = digest
        if digest not in definition.metadata:
            definition.ops.append(data)
        definition.metadata[digest].description["llb.customname"] = node.name
        definition.metadata[digest].ignore_cache |= node.no_cache
    return Marshalled(definition, directories, uses_host)


def _inputs_first(last: _Node) -> Iterator[_Node]:
    """Yield the nodes of a graph, each after those that it reads. A shared node may repeat."""
    done: set[_Node] = set()
    todo = [last]
    while todo:
        if missing := [needed for needed in todo[-1].inputs if needed not in done]:
            todo += missing
        else:
            done.add(todo[-1])
            yield todo.pop()


def _source(identifier: str, attrs: Mapping[str, str]) -> State:
    return State(_Node(pb.Op(source=pb.Source(identifier=identifier, attrs=attrs)), identifier))


def _index(inputs: list[_Node], state: State) -> int:
    """Return the position of a state among the inputs of an operation, adding it if necessary."""
    if state._node is None:
        return _NONE
    if state._node not in inputs:
        inputs.append(state._node)
    return inputs.index(state._node)


def _mount(
    dest: str, source: State | Secret | Ssh | CacheDirectory | Tmpfs, inputs: list[_Node]
) -> pb.Mount:
    mount = pb.Mount(input=_NONE, output=_NONE, dest=dest)
    match source:
        case State():
            mount.input = _index(inputs, source)
            mount.readonly = True
        case Secret():
            mount.type = pb.Mount.SECRET
            mount.secret.id = source.id
            mount.secret.mode = source.mode
        case Ssh():
            mount.type = pb.Mount.SSH
            mount.ssh.id = source.id
            mount.ssh.mode = source.mode
        case CacheDirectory():
            mount.type = pb.Mount.CACHE
            mount.cache.id = source.id
        case Tmpfs():
            mount.type = pb.Mount.TMPFS
    return mount


def _owner(owner: tuple[int, int] | None) -> pb.Owner | None:
    if owner is None:
        return None
    return pb.Owner(user=pb.Owner.Id(number=owner[0]), group=pb.Owner.Id(number=owner[1]))
