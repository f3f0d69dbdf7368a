"""RUN: a command in the stage's files, without a network."""

from __future__ import annotations

import collections
import json
import posixpath
import re
import sys
import tempfile
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib import proc
from tools.containerfile import copy, launcher, settings, system
from tools.containerfile.errors import ContainerfileError
from tools.containerfile.stage import Stage
from tools.containerfile.syntax import Instruction
from tools.containerfile.workspace import Workspace
from tools.image.tree import layers
from tools.image.tree.layers import Tree
from tools.image.tree.nodes import Kind, Node, add_node, directory, file, real_path
from tools.sandbox import enter

_SOURCES = Path(__file__).resolve().parents[2]
_SCRIPT = ".heredoc"
_TAIL_LINES = 15
_MOUNT_KEYS = {"src": "source", "dst": "target", "destination": "target"}
_DOWNLOADS = re.compile(
    r"\b(apt|apt-get|apk|dnf|yum|pip3?|npm|yarn|cargo|curl|wget|git clone|go (mod|get))\b"
)


@dataclass(frozen=True, slots=True)
class Mount:
    """A directory or file that only one command sees. `tree` has it under the name `content`."""

    target: str
    tree: Tree


def mounts(
    stage: Stage, instruction: Instruction, source: Callable[[str], Mapping[str, Node]]
) -> list[Mount]:
    """Return the mounts of an instruction. `source` returns the files that `from=` names."""
    if instruction.flag("network") not in ("", "default", "none"):
        raise ContainerfileError("RUN cannot use the host's network, because the build is hermetic")
    return [_mount(stage, value, source) for flag, value in instruction.flags if flag == "mount"]


def _mount(stage: Stage, flag: str, source: Callable[[str], Mapping[str, Node]]) -> Mount:
    options = mount_options(stage, flag)
    kind = options.get("type", "bind")
    files = layers.empty()
    top = ""
    if kind not in ("bind", "cache", "tmpfs"):
        raise ContainerfileError(
            f"RUN --mount=type={kind} is not supported, because the build is hermetic",
            "use bind, cache or tmpfs",
        )
    if not options.get("target"):
        raise ContainerfileError("RUN --mount needs target=PATH")
    if kind == "bind" or "from" in options:
        files = dict(source(options.get("from", "")))
        wanted = options.get("source", "")
        top = real_path(files, wanted) or ""
        if real_path(files, wanted) not in files:
            raise ContainerfileError(f"the source of the mount, {wanted}, does not exist")
    tree = layers.empty()
    for path in (top, *layers.below(files, top)):
        inner = layers.normalized(f"content/{path[len(top) :]}")
        tree[inner] = replace(files[path], path=inner)
    return Mount(stage.absolute(options["target"]), tree)


def mount_options(stage: Stage, flag: str) -> dict[str, str]:
    """Return the options of a --mount flag, under their canonical names."""
    pairs = (option.partition("=") for option in stage.expand(flag).split(","))
    return {_MOUNT_KEYS.get(key, key): value for key, _, value in pairs}


class Runner:
    """The runner of a build's commands. The first command moves this process to a user namespace.

    The process can then read and replace files whatever their modes are, as root could.
    """

    def __init__(self, scratch: Path, log: Callable[[str], None]) -> None:
        self._scratch = scratch
        self._log = log
        self._workspace: Workspace | None = None

    def run(self, stage: Stage, instruction: Instruction, mounted: Iterable[Mount]) -> Tree:
        """Run the command, and return the stage's tree after it. Raises ContainerfileError."""
        workspace = self._open()
        work = Path(tempfile.mkdtemp(dir=self._scratch))
        argv, script = _command(stage, instruction)
        tree = dict(stage.tree)
        binds = []
        for path in ("dev", "proc", "tmp", *(system.directories() if stage.is_system else ())):
            _add_mount_point(tree, path, Kind.DIRECTORY)
        if any(tree[path].kind is not Kind.DIRECTORY for path in ("dev", "proc")):
            raise ContainerfileError("/dev and /proc must be directories")
        for number, mount in enumerate((*mounted, *script)):
            Workspace(work / str(number)).write(mount.tree)
            target = _add_mount_point(tree, mount.target, mount.tree["content"].kind)
            binds.append((f"{work}/{number}/content", target))
        workspace.write(tree)
        uid, gid = copy.user(stage)
        config = {
            "argv": argv,
            "root": str(workspace.root),
            "staging": str(work),
            "owners": str(work / "owners.json"),
            "binds": binds,
            "env": _environment(stage, uid),
            "cwd": f"/{stage.absolute('.')}",
            "uid": uid,
            "gid": gid,
        }
        (work / "config.json").write_text(json.dumps(config))
        self._launch(work / "config.json", instruction)
        chowned = json.loads((work / "owners.json").read_text())
        result = workspace.read((uid, gid), {inode: (ids[0], ids[1]) for inode, ids in chowned})
        # Remove the mount points that were added above, unless the command has used them.
        for path in sorted(tree.keys() - stage.tree.keys(), reverse=True):
            unchanged = layers.signature(result.get(path)) == layers.signature(tree[path])
            if unchanged and not layers.below(result, path):
                del result[path]
        return result

    def _open(self) -> Workspace:
        if self._workspace is None:
            try:
                launcher.become(uid=0, gid=0)
            except enter.SetupError as error:
                raise ContainerfileError(
                    str(error), "RUN needs user namespaces", command="./strake doctor"
                ) from error
            self._workspace = Workspace(self._scratch / "root")
        return self._workspace

    def _launch(self, config: Path, instruction: Instruction) -> None:
        tail: collections.deque[str] = collections.deque(maxlen=_TAIL_LINES)

        def on_line(line: str) -> None:
            tail.append(line)
            self._log(f"  {line}")

        argv = [sys.executable, "-s", "-B", "-m", launcher.MODULE, str(config)]
        done = proc.run(argv, env={"PYTHONPATH": str(_SOURCES)}, on_line=on_line, check=False)
        if done.returncode == 0:
            return
        hint = ""
        if _DOWNLOADS.search(script_of(instruction)):
            hint = (
                "RUN has no network; commit what it downloads, or start from a pinned image that"
                " already has it"
            )
        lines = "".join(f"\n  {line.removeprefix('sandbox: ')}" for line in tail)
        raise ContainerfileError(f"RUN failed with status {done.returncode}{lines}", hint)


def script_of(instruction: Instruction) -> str:
    """Return the command with its here-documents, as a shell reads them."""
    documents = (f"{heredoc.text}{heredoc.name}" for heredoc in instruction.heredocs)
    return "\n".join((instruction.text, *documents))


def _command(stage: Stage, instruction: Instruction) -> tuple[list[str], list[Mount]]:
    """Return the command line, and the mount of its script if that names an interpreter.

    `RUN <<EOF`, with nothing else on the line, runs the here-document itself: as a file if it
    starts with `#!`, and otherwise in the shell. In any other RUN, the shell gets the command
    together with its here-documents.
    """
    documents = instruction.heredocs
    if not documents or instruction.text != documents[0].marker:
        if not (argv := settings.command_line(stage, script_of(instruction))):
            raise ContainerfileError("RUN needs a command")
        return argv, []
    if not documents[0].text.startswith("#!"):
        return [*stage.shell, documents[0].text], []
    script = file("content", documents[0].text.encode(), "", 0o755)
    return [f"/{_SCRIPT}"], [Mount(_SCRIPT, layers.empty() | {"content": script})]


def _add_mount_point(tree: Tree, path: str, kind: Kind) -> str:
    real = real_path(tree, path)
    if not real:
        raise ContainerfileError(f"nothing can be mounted at /{path}")
    if real not in tree:
        mode = 0o1777 if posixpath.basename(real) == "tmp" else 0o755
        add_node(tree, directory(real, "", mode) if kind is Kind.DIRECTORY else file(real, b"", ""))
    return real


def _environment(stage: Stage, uid: int) -> dict[str, str]:
    account = stage.account("passwd", str(uid))  # NAME:PASSWORD:UID:GID:COMMENT:HOME:SHELL
    listed_home = account[5] if len(account) > 5 else ""
    home = listed_home or ("/root" if uid == 0 else "/")
    # Bytecode that Python writes on import contains the time of its source.
    fixed = {"HOME": home, "PYTHONDONTWRITEBYTECODE": "1", "SOURCE_DATE_EPOCH": str(layers.EPOCH)}
    return fixed | stage.variables
