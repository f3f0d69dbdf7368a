"""The request for a build, and the files that the client offers and expects during it."""

from __future__ import annotations

import base64
import hashlib
import json
import os
import re
import socket
import tempfile
from collections.abc import Sequence
from contextlib import ExitStack
from dataclasses import dataclass
from functools import partial
from pathlib import Path
from typing import BinaryIO

from services.lib import files
from services.lib.buildkit import layout, llb
from services.lib.buildkit.content import Store
from services.lib.buildkit.errors import BuildKitError, DaemonError, MissingFeature
from services.lib.buildkit.receive import Archive, Target
from services.lib.buildkit.specs import Cache, Dockerfile, Graph, OciLayout, Output, Result
from services.lib.buildkit_api.control_pb2 import SolveRequest
from services.lib.text import textfile

_FILE_NAMES = ("Dockerfile", "dockerfile", "Containerfile")
_URL = re.compile(r"(?:https?|git|ssh)://|[\w.-]+@[\w.-]+:")
_COMMENT = re.compile(rb"^(?:\xef\xbb\xbf)?[ \t]*#[^\n\0]*", re.MULTILINE)
"""A comment line, which may follow a UTF-8 byte order mark."""
_IMAGES = ("oci", "docker", "image", "registry")
_LAYOUT_STORE = "export"
_FALSE = ("false", "0", "f")
_CONTAINERD_HINT = (
    'set {"features": {"containerd-snapshotter": true}} in its daemon.json, or use another daemon'
)


@dataclass(frozen=True, slots=True)
class Daemon:
    """What a request depends on.

    Attributes:
        platforms: the platforms that it can build for, its own first.
        is_docker: whether it is dockerd.
        is_limited: whether it is dockerd without the containerd image store, which cannot read or
            write image archives, push images or export a cache.
        host_network: whether `default` must mean the host's network.
    """

    platforms: tuple[str, ...]
    is_docker: bool = False
    is_limited: bool = False
    host_network: bool = False


def is_url(context: str) -> bool:
    """Return whether a context is one that the daemon downloads."""
    return bool(_URL.match(context))


class SolvePlan:
    """Collects a build's Solve request, and the local files that its session serves and receives.

    Its methods raise BuildKitError, and OSError for local files. An output archive is written under
    a temporary name, and is renamed when `resources` is closed without an error.
    """

    def __init__(self, daemon: Daemon, resources: ExitStack) -> None:
        self.request = SolveRequest(ref=os.urandom(12).hex(), session=os.urandom(12).hex())
        self.directories: dict[str, Path] = {}
        """The directories that the daemon may copy, by the name under which it asks for them."""
        self.stores: dict[str, Store] = {}
        """The OCI layouts that the daemon may read or write, by the ID that it uses."""
        self.targets: dict[int, Target] = {}
        """Where the archives and directories that the daemon delivers go, by output index."""
        self.file_names: dict[str, str] = {}
        """The user's name of the Dockerfile, by the daemon's."""
        self.notices: list[str] = []
        self._daemon = daemon
        self._resources = resources
        self._image_attrs: dict[str, str] = {}
        self._epoch: int | None = None
        self._image_tag = layout.LATEST
        self._cache_tags: list[tuple[Path, str]] = []

    @property
    def shared_key(self) -> str:
        """The key under which the daemon keeps its copy of the directories for the next build.

        The daemon takes a file with the same size and time for unchanged. Reproducible builds often
        fix the times of their sources, so they get a new key, as do builds without the cache.
        """
        strict_options = {"no-cache", "build-arg:SOURCE_DATE_EPOCH"} & set(
            self.request.frontend_attrs
        )
        if strict_options or self._epoch is not None:
            return self.request.session
        paths = [
            str(path.resolve()) for name, path in self.directories.items() if name != "dockerfile"
        ]
        return hashlib.sha256(repr((socket.gethostname(), paths)).encode()).hexdigest()

    def allow(self, entitlement: str) -> None:
        if entitlement not in self.request.entitlements:
            self.request.entitlements.append(entitlement)

    def set_graph(self, graph: Graph) -> None:
        platform = graph.platform or self._daemon.platforms[0]
        marshalled = llb.marshal(graph.state, platform, host_network=self._daemon.host_network)
        self.request.definition.CopyFrom(marshalled.definition)
        for name, directory in marshalled.directories.items():
            self._offer(name, directory)
        if marshalled.uses_host_network:
            self.allow("network.host")
        self._epoch = graph.source_date_epoch
        names = dict(zip(("os", "architecture", "variant"), platform.split("/"), strict=False))
        document = {**names, "config": dict(graph.config or {}), "rootfs": {"type": "layers"}}
        self._image_attrs["containerimage.config"] = json.dumps(document)

    def set_dockerfile(self, spec: Dockerfile) -> None:
        network = self._choose_network(spec.network)
        self._epoch = spec.source_date_epoch
        default_mode = "local" if self._daemon.is_docker else ""
        options = {
            "target": spec.target,
            "platform": ",".join(spec.platforms),
            "force-network-mode": "" if network == "default" else network,
            "image-resolve-mode": "pull" if spec.pull else default_mode,
            "build-arg:SOURCE_DATE_EPOCH": "" if self._epoch is None else str(self._epoch),
        }
        attrs = {f"build-arg:{name}": value for name, value in spec.args.items()}
        attrs |= {f"label:{name}": value for name, value in spec.labels.items()}
        attrs |= {name: value for name, value in options.items() if value}
        if spec.no_cache:
            attrs["no-cache"] = "" if spec.no_cache is True else ",".join(spec.no_cache)
        for name, source in spec.contexts.items():
            # The frontend looks a context up by its short name, such as `alpine`.
            short = re.sub(r"^docker\.io/(?:library/)?|:latest$", "", name)
            attrs[f"context:{short}"] = self._named_context(name, source)
        self.request.frontend = "dockerfile.v0"
        self.request.frontend_attrs.update({**attrs, **self._sources(spec), **spec.attrs})

    def _choose_network(self, wanted: str) -> str:
        if wanted not in ("default", "host", "none"):
            raise BuildKitError(f"{wanted} is not a network", "use default, host or none")
        uses_host = wanted == "default" and self._daemon.host_network
        network = "host" if uses_host else wanted
        if network == "host":
            self.allow("network.host")
        return network

    def _sources(self, spec: Dockerfile) -> dict[str, str]:
        """Offer the local files, and return the options that name the context and the Dockerfile.

        `dockerfilekey` makes the daemon take the Dockerfile from the client although the context is
        a URL.
        """
        if isinstance(spec.context, str) and is_url(spec.context):
            if spec.text is None:
                return {"context": spec.context, "filename": str(spec.file or _FILE_NAMES[0])}
            name = self._offer_dockerfile(spec, None)
            return {"context": spec.context, "filename": name, "dockerfilekey": "dockerfile"}
        context = Path(spec.context)
        self._offer("context", context)
        return {"filename": self._offer_dockerfile(spec, context)}

    def _offer_dockerfile(self, spec: Dockerfile, context: Path | None) -> str:
        """Offer copies of the Dockerfile and its ignore file, which may be links or pipes."""
        file = spec.file
        text = spec.text
        if text is None:
            assert context
            file = file or _first_existing([context / name for name in _FILE_NAMES])
            if file is None:
                raise BuildKitError(
                    f"{context} has no Dockerfile or Containerfile", "name the file with --file"
                )
            text = file.read_bytes()
        ignore_files = [Path(f"{file}.dockerignore")] if file else []
        if context:
            ignore_files += [context / ".dockerignore", context / ".containerignore"]
        ignore_file = spec.ignore_file or _first_existing(ignore_files)
        folder = Path(self._resources.enter_context(tempfile.TemporaryDirectory()))
        name = file.name if file and re.fullmatch(r"[\w.-]+", file.name) else _FILE_NAMES[0]
        (folder / name).write_bytes(_checked_text(text, file or name))
        if ignore_file:
            patterns = _checked_text(ignore_file.read_bytes(), ignore_file)
            # BuildKit would take an empty file for a missing one.
            (folder / f"{name}.dockerignore").write_bytes(patterns + b"\n#\n")
        self.directories["dockerfile"] = folder
        self.file_names[name] = str(file or name)
        return name

    def _offer(self, name: str, directory: Path) -> None:
        if not directory.is_dir():
            raise BuildKitError(f"the context {directory} is not a directory")
        self.directories[name] = directory

    def _named_context(self, name: str, source: Path | OciLayout | str) -> str:
        """Offer a context that `FROM` or `COPY --from` names, and return the daemon's URL for it.

        A directory's name gets a `_`, so that it cannot clash with "context" or "dockerfile".
        """
        if isinstance(source, str):
            return source
        if isinstance(source, Path):
            self._offer(f"_{name}", source)
            return f"local:_{name}"
        self._require_containerd("read an OCI layout")
        digest = source.digest or layout.find(source.directory, source.tag)
        if not digest or not layout.blob_path(source.directory, digest).is_file():
            wanted = digest or source.tag or layout.LATEST
            raise BuildKitError(f"{source.directory} is not an OCI layout with the image {wanted}")
        store = f"layout{len(self.stores)}"
        self.stores[f"oci:{store}"] = Store(source.directory)
        return f"oci-layout://{store}@{digest}"

    def add_output(self, output: Output) -> None:
        """Add an output. The source must have been set."""
        kind: str = output.type
        attrs = dict(self._image_attrs) if kind in _IMAGES else {}
        if self._epoch is not None:
            attrs["source-date-epoch"] = str(self._epoch)
            if kind in _IMAGES:
                attrs["rewrite-timestamp"] = "true"
        attrs |= output.attrs
        if kind in ("image", "registry"):
            kind = self._stored_image(output, attrs)
        elif kind not in ("oci", "docker", "tar", "local"):
            raise BuildKitError(
                f"{kind} is not a type of output", "use oci, docker, tar, local, image or registry"
            )
        else:
            self._deliver(output, attrs)
        if not self.request.exporters:  # Before 0.13, BuildKit reads only these fields.
            self.request.exporter = kind
            self.request.exporter_attrs.update(attrs)
        self.request.exporters.add(type=kind, attrs=attrs)

    def _stored_image(self, output: Output, attrs: dict[str, str]) -> str:
        """Complete `attrs` for an image that is stored or pushed. Return the exporter's name."""
        if output.dest is not None:
            raise BuildKitError(f"an output of type {output.type} has no dest", "use the type oci")
        if output.type == "registry":
            attrs["push"] = "true"
        if attrs.get("push", "false").lower() not in _FALSE:
            self._require_containerd("push from a build")
            if not attrs.get("name"):
                raise BuildKitError("an image needs a name to be pushed", "give one with --tag")
        if output.type == "registry" or "rewrite-timestamp" in attrs:
            attrs.setdefault("unpack", "false")  # dockerd cannot unpack rewritten layers.
        return "moby" if self._daemon.is_docker else "image"

    def _deliver(self, output: Output, attrs: dict[str, str]) -> None:
        """Prepare to receive an output as an archive, a directory of files, or an OCI layout."""
        dest = output.dest
        index = len(self.request.exporters)
        if dest is None:
            raise BuildKitError(f"an output of type {output.type} needs a dest")
        if output.type in _IMAGES:
            self._require_containerd("write an image archive")
        is_layout = output.type in _IMAGES and attrs.get("tar", "").lower() in _FALSE
        if output.type != "local" and not is_layout:
            if isinstance(dest, Path):
                _check_destination(dest, directory=False)
            name = str(dest) if isinstance(dest, Path) else f"the {output.type} output"
            self.targets[index] = Archive(name, partial(self._open, dest))
            return
        if not isinstance(dest, Path):
            raise BuildKitError("a directory cannot be written to a stream", "use the type tar")
        _check_destination(dest, directory=True)
        if not is_layout:
            self.targets[index] = dest
        elif _LAYOUT_STORE in self.stores:
            raise BuildKitError("a build can write only one OCI layout")
        else:
            self.stores[_LAYOUT_STORE] = Store(dest, writable=True)
            first_name = attrs.get("name", "").partition(",")[0]  # Such as host:5000/app:1.0
            _, _, tag = first_name.rpartition("/")[2].partition(":")
            self._image_tag = tag or layout.LATEST

    def _open(self, dest: Path | BinaryIO) -> BinaryIO:
        if not isinstance(dest, Path):
            return dest
        if dest.exists() and not dest.is_file():
            return self._resources.enter_context(dest.open("wb"))
        dest.parent.mkdir(parents=True, exist_ok=True)
        return self._resources.enter_context(files.atomic_writer(dest.resolve()))

    def add_caches(self, imports: Sequence[Cache], exports: Sequence[Cache]) -> None:
        for cache in exports:
            self._export_cache(cache)
        for cache in imports:
            self._import_cache(cache)
        if self.request.frontend and self.request.cache.imports:
            entries = [
                {"Type": imported.type, "Attrs": dict(imported.attrs)}
                for imported in self.request.cache.imports
            ]
            self.request.frontend_attrs["cache-imports"] = json.dumps(entries)

    def _export_cache(self, cache: Cache) -> None:
        attrs = self._cache_attrs(cache)
        if cache.type != "inline":
            self._require_containerd("export a cache")
        if cache.directory:
            if self._cache_tags:
                raise BuildKitError("a build can export only one local cache")
            _check_destination(cache.directory, directory=True)
            attrs["dest"] = self._cache_store(cache.directory, writable=True)
            self._cache_tags.append((cache.directory, attrs.get("tag", layout.LATEST)))
        self.request.cache.exports.add(type=cache.type, attrs=attrs)

    def _import_cache(self, cache: Cache) -> None:
        attrs = self._cache_attrs(cache)
        if cache.directory:
            tag = attrs.get("tag", layout.LATEST)
            attrs["digest"] = attrs.get("digest") or layout.find(cache.directory, tag)
            if not attrs["digest"]:
                self.notices.append(f"{cache.directory} holds no cache with the tag {tag} yet")
                return
            attrs["src"] = self._cache_store(cache.directory, writable=False)
        self.request.cache.imports.add(type=cache.type, attrs=attrs)

    @staticmethod
    def _cache_attrs(cache: Cache) -> dict[str, str]:
        if (cache.type == "local") != (cache.directory is not None):
            raise BuildKitError("a cache of type local, and no other, needs a directory")
        if cache.type == "registry" and not cache.attrs.get("ref"):
            raise BuildKitError("a cache of type registry needs a ref", "add ref=HOST/NAME:TAG")
        return dict(cache.attrs)

    def _cache_store(self, directory: Path, *, writable: bool) -> str:
        """Offer a cache under a name that is valid in a header, which its path may not be."""
        name = f"cache{len(self.stores)}"
        self.stores[f"local:{name}"] = Store(directory, writable)
        return name

    def _require_containerd(self, action: str) -> None:
        if self._daemon.is_limited:
            message = f"dockerd cannot {action} without the containerd image store"
            raise MissingFeature(message, _CONTAINERD_HINT)

    def finish(self, result: Result) -> None:
        """Tag the manifests that the daemon has written into layouts."""
        if store := self.stores.get(_LAYOUT_STORE):
            if not (encoded := result.metadata.get("containerimage.descriptor")):
                raise DaemonError(f"the daemon wrote no image to {store.directory}")
            layout.put(store.directory, json.loads(base64.b64decode(encoded)), self._image_tag)
        for directory, tag in self._cache_tags:
            if manifest := result.metadata.get("cache.manifest"):
                layout.put(directory, json.loads(manifest), tag)


def _first_existing(paths: Sequence[Path]) -> Path | None:
    return next((path for path in paths if path.exists()), None)


def _checked_text(data: bytes, name: Path | str) -> bytes:
    """Return a Dockerfile or an ignore file, which must be UTF-8 except in comments.

    BuildKit does not check this. Patterns in another encoding would silently exclude nothing. CRLF
    is kept, because it is part of a here-document's content.
    """
    if b"\n" not in data:  # Its lines may end in CR alone.
        data = data.replace(b"\r", b"\n")
    textfile.decode(_COMMENT.sub(b"", data), str(name), BuildKitError)
    return data


def _check_destination(path: Path, *, directory: bool) -> None:
    """Fail before the build if its result could not be stored."""
    if path.exists() and path.is_dir() != directory:
        raise BuildKitError(f"the destination {path} is {'not ' if directory else ''}a directory")
    if path.exists() and not directory and not path.is_file():
        return  # A device or a pipe is written in place.
    start = path.absolute() if directory else path.resolve().parent
    folder = next(filter(Path.exists, (start, *start.parents)))
    if not folder.is_dir() or not os.access(folder, os.W_OK):
        raise BuildKitError(f"cannot write {path}: {folder} is not a writable directory")
