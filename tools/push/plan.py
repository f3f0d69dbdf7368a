"""Work out the files to lay over a running image, so that it has those of the work tree.

The plan always holds every difference from the image, not from the last push. So a file that was
changed and changed back is simply no longer in it.

The *baseline* describes the running image. `baseline.sources` has the digest that each source file
had at the build, and `baseline.rows` has the kind, origin, owner, mode and hash of each path of the
image. `now` has the digests of the sources in the work tree. A digest is a SHA-256, with the suffix
`EXECUTABLE` for an executable file, or `LINK` for a symbolic link.

A file can be pushed if the build would only copy it. For example, you edit a script in the overlay.
If the image's script has the hash that its source had at the build, the build has copied it
unchanged, and the new script is pushed. If the hashes differ, the build has done more. For that and
any other change that needs a build, `make` raises NeedsImage.

The pushed files in /usr become a system extension on the machine. Those in /etc travel in that
extension too, in the archive from which the machine merges the image's /etc into its own.
"""

import hashlib
import json
import re
import tempfile
from collections.abc import Collection, Iterator, Mapping
from dataclasses import dataclass, replace
from pathlib import Path
from typing import NamedTuple

from services.lib.machine import label_table
from services.lib.release import development
from tools.image.payload_step import PAYLOAD
from tools.image.rootfs import etc_snapshot, excerpt, installed, overlay_rules, units
from tools.image.tree.nodes import Kind, Node, content, file, parents
from tools.push.baseline import Baseline
from tools.push.errors import NeedsImage
from tools.push.imports import ImportGraph, module_of
from tools.push.sources import EXECUTABLE, LINK, Digests, Sources
from tools.selinux import labels

Changes = dict[str, Node | None]
"""The new node of each path of the image that differs, or None if the path is deleted."""

_NEEDS_BUILD_OR_BOOT = re.compile(
    r"(?!usr/|etc/).*"
    r"|usr/lib/(selinux|sysusers\.d|modules|firmware|strake/python)/.*"
    r"|usr/lib/(python3[^/]*/.*\.py|os-release|([^/]+-linux-gnu/)?[^/]+\.so[^/]*)"
    r"|usr/lib/strake/(preinit.*|boot-count|crypt-state|erase|give-up|label-state|merge-etc|mount-.*)"
    r"|usr/share/(ca-certificates|coreos)/.*|usr/lib/strake/trust/.*"
    r"|etc/(fstab|crypttab|passwd|group|g?shadow|ld\.so\..*|ca-certificates\.conf|selinux/.*)"
    r"|etc/(issue|issue\.net|motd)"
)
"""The paths that the build generates or derives others from, or that only a boot reads."""
_EXTENSION = re.compile(r"os/(?:image|brands/[^/]+/extensions)/([^/]+)/.*")
_CONSOLE = "services/console/"
_LIBRARY = excerpt.COMPILED_INDEX.removesuffix(".json") + "-"
"""How the paths of etcd's compiled libraries begin in the image."""
_DELETED = "deleted"


class Entry(NamedTuple):
    """A path of the system extension. `kind` is `file`, `directory` or `whiteout`.

    Attributes:
        digest: covers the other fields and the content.
        source: for bytecode, the path of the source that the machine compiles.
    """

    path: str
    kind: str
    mode: int
    uid: int
    gid: int
    label: str
    source: str = ""
    digest: str = ""


@dataclass(frozen=True, slots=True)
class Plan:
    """The differences between the work tree and an image.

    Attributes:
        changes: includes /etc, and the links that presets make.
        entries: the system extension, with each directory before its contents.
        blobs: the contents of its files.
        is_interpreted: whether etcd must run from source, because a change has outdated one of its
            compiled modules.
    """

    changes: Changes
    entries: list[Entry]
    blobs: dict[str, bytes]
    is_interpreted: bool = False

    @property
    def digests(self) -> dict[str, str]:
        """A digest of each change, by which the next push finds what has changed since."""
        return {path: _digest(node) if node else _DELETED for path, node in self.changes.items()}


def make(sources: Sources, now: Digests, baseline: Baseline, extensions: Collection[str]) -> Plan:
    """Return the plan for sources with the digests `now`, on a machine with these extensions.

    Raises:
        NeedsImage: the build does more with a changed file than copy it.
        DataError: a preset or an [Install] section is invalid.
    """
    before = baseline.sources
    graph = ImportGraph(now, sources.read)
    changed = sorted(path for path in {*before, *now} if before.get(path) != now.get(path))
    _require_only_files(sources, changed, {*extensions}, graph, now)
    changes = dict(_overlay_changes(sources, now, baseline))
    modules = dict(_service_changes(sources, changed, now, baseline, graph))
    changes |= {f"{PAYLOAD}/{path}": node for path, node in modules.items()}
    tree = _with_changes(baseline.excerpt, changes)
    changes |= _preset_changes(baseline.excerpt, tree, changes)
    # `layer` is the content of the system extension.
    layer = {path: node for path, node in changes.items() if path.startswith("usr/")}
    has_changes_in_etc = len(layer) < len(changes)
    if has_changes_in_etc:
        layer[etc_snapshot.ARCHIVE] = _etc_archive(_with_changes(tree, changes))
    is_interpreted = _outdates_compiled(modules, baseline, graph)
    if is_interpreted:
        # Hide the compiled libraries, so that etcd runs from its source.
        layer |= {path: None for path in baseline.rows if path.startswith(_LIBRARY)}
    if changes:
        # systemd merges an extension only if it has this file. `_any` makes it fit every OS.
        layer[development.RELEASE_FILE] = file(development.RELEASE_FILE, b"ID=_any\n", "push")
    blobs = {path: node.blob.read() for path, node in layer.items() if node and node.blob}
    return Plan(changes, _entries(layer, baseline), blobs, is_interpreted)


def _require_only_files(
    sources: Sources, changed: list[str], loaded: set[str], graph: ImportGraph, now: Digests
) -> None:
    """Raise NeedsImage for a changed source that is neither a service's file nor in an overlay.

    BUILD and .proto files need a build even there.

    The sources of a system extension, such as docker, are a special case. A change to them needs a
    build if the machine has that extension `loaded`, and is ignored otherwise. The extension
    `cockpit` is built from services/console. If it is loaded, every module that services/console
    imports counts as one of its sources too.
    """
    known = {"cockpit", "docker", "kubernetes", *sources.brand.extensions}
    console: set[str] = set()
    if "cockpit" in loaded:
        backends = (path for path in now if path.startswith(_CONSOLE) and path.endswith(".py"))
        console = graph.closure(map(module_of, backends))
    for path in changed:
        extension = _extension_of(path, console)
        if extension in known:
            if extension in loaded:
                raise NeedsImage(f"{path} is a part of the extension {extension}")
            continue
        is_build_input = path.endswith(("/BUILD", ".proto"))
        if is_build_input or not path.startswith(("services/", *sources.overlays)):
            raise NeedsImage(f"{path} has changed")


def _extension_of(path: str, console: set[str]) -> str:
    """Return the name of the extension that a source may belong to, or ""."""
    if path.startswith(_CONSOLE) or path in console:
        return "cockpit"
    match = _EXTENSION.fullmatch(path)
    return match[1] if match else ""


def _overlay_changes(
    sources: Sources, now: Digests, baseline: Baseline
) -> Iterator[tuple[str, Node | None]]:
    """Yield the image path and the new node of each changed overlay file, or None if it is gone.

    Raises:
        NeedsImage: the build does more with one of these files than copy it.
    """
    old_sources = _by_image_path(sources, baseline.sources)
    new_sources = _by_image_path(sources, now)
    for path in sorted({*old_sources, *new_sources}):
        # The source's digest at the build, and its digest now. Each is "" if there is no source.
        old_digest = baseline.sources.get(old_sources.get(path, ""), "")
        new_digest = now.get(new_sources.get(path, ""), "")
        row = baseline.rows.get(path)
        source = new_sources.get(path) or old_sources[path]
        is_from_brand = source.startswith(sources.brand_path)
        # If the base's overlay had the file, but the image lacks it, the brand has removed the part
        # that the file belongs to. Such a file is not pushed.
        is_of_removed_part = (
            old_digest and row is None and not is_from_brand and not old_digest.endswith(LINK)
        )
        if old_digest == new_digest or is_of_removed_part:
            continue
        if is_from_brand and _is_more_than_copied(path, sources, new_sources, baseline):
            raise NeedsImage(f"{source} takes effect only in a build")
        if not _is_pushable(path, old_digest, new_digest, baseline):
            raise NeedsImage(f"{source} takes effect only in a build or a boot")
        # `covered` has the paths at which an overlay has replaced a package's file.
        if not new_digest and path in baseline.covered:
            raise NeedsImage(f"{source} is gone, so a package provides /{path} again")
        if not new_digest:
            yield path, None
            continue
        node = file(path, sources.read(source), "overlay", _mode(new_digest))
        yield path, _with_owner_and_mode(node, old_digest, baseline, is_from_brand=is_from_brand)


def _with_owner_and_mode(
    node: Node, old_digest: str, baseline: Baseline, *, is_from_brand: bool
) -> Node:
    """Return an overlay's file with the owner and mode that a build would give it."""
    row = baseline.rows.get(node.path)
    if row and node.path in baseline.installed and is_from_brand:
        # The brand's file replaces a file of a package that the brand has `installed`. As in
        # the build, it gets the owner and mode of the package's file.
        old_file = replace(node, mode=int(row["mode"], 8), uid=row["uid"], gid=row["gid"])
        return installed.in_place_of(old_file, node)
    if row and old_digest:
        # An edited file keeps its owner, and also its mode if the build has set one.
        has_own_mode = int(row["mode"], 8) != _mode(old_digest)  # from tree.toml or tmpfiles.d
        mode = int(row["mode"], 8) if has_own_mode else node.mode
        return replace(node, mode=mode, uid=row["uid"], gid=row["gid"])
    return node


def _by_image_path(sources: Sources, digests: Digests) -> dict[str, str]:
    """Return the source of each path that the overlays have. A later overlay wins."""
    return {
        path.removeprefix(overlay): path
        for overlay in sources.overlays
        for path in digests
        if path.startswith(overlay)
    }


def _is_more_than_copied(
    path: str, sources: Sources, overlay: Mapping[str, str], baseline: Baseline
) -> bool:
    """Return whether the build does more with a file of the brand's overlay than copy it.

    That is so in three cases:

    - The file is a tmpfiles.d file with lines that the build carries out.
    - The build derives other files from it, as from /etc/locale.gen.
    - The file is new in the brand's overlay, and the build would set its owner or mode, because a
      tmpfiles.d line covers it, or because its path is private, as in /etc/wireguard.
    """
    rules = {
        name: list(overlay_rules.parse(sources.read(source).decode("utf-8", "replace")))
        for name, source in overlay.items()
        if overlay_rules.FILES.fullmatch(name) and source.startswith(sources.brand_path)
    }
    if rules.get(path) or installed.is_below(path, baseline.read):
        return True
    is_new = baseline.rows.get(path, {}).get("origin") != "brand"
    is_adjusted = any(rule.adjusts(path) for file_rules in rules.values() for rule in file_rules)
    return is_new and (is_adjusted or overlay_rules.is_private(path))


def _is_pushable(path: str, old_digest: str, new_digest: str, baseline: Baseline) -> bool:
    is_link = old_digest.endswith(LINK) or new_digest.endswith(LINK)
    if is_link or _NEEDS_BUILD_OR_BOOT.fullmatch(path):
        return False
    return _is_copied(path, old_digest, baseline)


def _is_copied(path: str, old_digest: str, baseline: Baseline) -> bool:
    """Return whether the build puts an overlay's file at a path, and leaves it as it is.

    `old_digest` is the digest that the file had at the build, or "" if no overlay had it then.
    """
    row = baseline.rows.get(path)
    if row is None:
        # The path is new. If a parent is a symlink or a file, the build would not just add it.
        above = (baseline.rows.get(parent) for parent in parents(path))
        return all(entry is None or entry["kind"] == Kind.DIRECTORY.value for entry in above)
    if old_digest:
        return bool(row.get("sha256") == old_digest.removesuffix(EXECUTABLE))
    # A new file of the overlay replaces one that the image has. If the old file came from a
    # package, the build would just copy the new file over it. But if the build made the old file
    # itself, for example from brand.toml, a Containerfile or the presets, only a build can tell
    # which of the two wins.
    if row["kind"] == Kind.DIRECTORY.value:
        return False
    return row["origin"] not in (*units.OWN_ORIGINS, units.ORIGIN)


def _mode(digest: str) -> int:
    return 0o755 if digest.endswith(EXECUTABLE) else 0o644


def _service_changes(
    sources: Sources, changed: list[str], now: Digests, baseline: Baseline, graph: ImportGraph
) -> Iterator[tuple[str, Node | None]]:
    """Yield the files of the services to push, by source path, with None for a deleted one.

    These are the changed files that the image has, the new modules in directories that the image
    has, and the modules that any of them import and that the image lacks.
    """

    def is_shipped(path: str) -> bool:
        return f"{PAYLOAD}/{path}" in baseline.rows

    def is_new_module(path: str) -> bool:
        is_new = path.endswith(".py") and path not in baseline.sources
        return is_new and is_shipped(path.rpartition("/")[0])

    own = [path for path in changed if is_shipped(path) or is_new_module(path)]
    needed = graph.closure(module_of(path) for path in own if path.endswith(".py"))
    lacking = (path for path in needed if path in now and not is_shipped(path))
    for path in sorted({*own, *lacking}):
        if path in now:
            yield path, file(f"{PAYLOAD}/{path}", sources.read(path), "services", _mode(now[path]))
        else:
            yield path, None


def _outdates_compiled(changed: Collection[str], baseline: Baseline, graph: ImportGraph) -> bool:
    """Return whether the changed modules make etcd's compiled modules outdated.

    A change to a module that a compiled one imports counts too, because mypyc compiles the imported
    constants and types into the importing module.
    """
    if not changed or excerpt.COMPILED_INDEX not in baseline.excerpt:
        return False
    compiled = json.loads(content(baseline.excerpt, excerpt.COMPILED_INDEX))["modules"]
    return not graph.closure(compiled).isdisjoint(changed)


def _with_changes(tree: Mapping[str, Node], changes: Changes) -> dict[str, Node]:
    return {path: node for path, node in {**tree, **changes}.items() if node is not None}


def _preset_changes(old: Mapping[str, Node], new: Mapping[str, Node], changes: Changes) -> Changes:
    """Return the links in /etc that the presets make only in the new tree, or only in the old."""
    links: Changes = {}
    for scope in (units.SYSTEM, units.USER):
        if not any(path.startswith(scope.units) for path in changes):
            continue
        tree = dict(new)
        before = units.enable(dict(old), scope)
        after = units.enable(tree, scope)
        for link in {*before, *after}:
            path = f"{scope.links}/{link}"
            if before.get(link) != after.get(link):
                links[path] = tree[path] if link in after else None
    return links


def _etc_archive(tree: Mapping[str, Node]) -> Node:
    with tempfile.TemporaryDirectory() as scratch:
        return next(etc_snapshot.nodes(tree, Path(scratch, "etc.tar"), 0))


def _entries(layer: Changes, baseline: Baseline) -> list[Entry]:
    """Return the entries of the system extension, with their parent directories.

    A deleted path becomes a whiteout, which hides the image's file. If the image has bytecode for a
    changed module, the bytecode gets an entry too, and the machine compiles it again.
    """
    rules = labels.parse(content(baseline.excerpt, label_table.TABLE).decode())
    entries: dict[str, Entry] = {}

    def add(path: str, node: Node | None, source: str = "") -> None:
        label = labels.context(labels.type_of(rules, path))
        entry = Entry(path, "whiteout", 0, 0, 0, label)
        if node is not None:
            digest = hashlib.sha256(f"{path} {label} {_digest(node)}".encode()).hexdigest()
            entry = Entry(path, "file", node.mode, node.uid, node.gid, label, source, digest)
        entries[path] = entry

    # By source: a/b.py maps to a/__pycache__/b.cpython-313.pyc.
    bytecode = {
        path.rsplit(".", 2)[0].replace("/__pycache__/", "/") + ".py": path
        for path in baseline.rows
        if path.endswith(".pyc") and path.startswith(PAYLOAD)
    }
    for path, node in layer.items():
        add(path, node)
        if path in bytecode:
            add(bytecode[path], node, source=path)
    for path in {parent for child in entries for parent in parents(child)}:
        # overlayfs shows the owner and mode that a directory has in the extension, so they must be
        # those of the image's directory.
        row = baseline.rows.get(path, {"mode": "0755", "uid": 0, "gid": 0})
        label = labels.context(labels.type_of(rules, path or "."))
        entries[path] = Entry(path, "directory", int(row["mode"], 8), row["uid"], row["gid"], label)
    return [entries[path] for path in sorted(entries)]


def _digest(node: Node) -> str:
    return f"{node.blob.sha256 if node.blob else node.target} {node.mode:o} {node.uid}:{node.gid}"
