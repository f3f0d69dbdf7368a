"""Read a project's files, and replace `include` and `extends` with what they refer to.

`include` adds the services, volumes, networks, secrets and configs of another file. The included
file has its own `.env`, and its paths are relative to its own directory.

`extends` gives a service the keys of another service, its *base*. If worker has `extends: web`, web
is the base. Where both set the same value, worker's wins. Likewise, an including file wins over
the file that it includes.

A `Value` is a part of the YAML with its file and line. An error in a `collected` block is noted,
and reading goes on. `entries_and_resets` returns a mapping's entries, including those with the tag
`!reset`, by which an override file removes a key. Those must survive until the files are merged.
"""

from __future__ import annotations

from collections import ChainMap
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import dataclass, field, replace
from functools import reduce
from pathlib import Path

from services.containers.deploy.compose import merge, variables
from services.containers.deploy.compose.document import ComposeFile, Document, TooLarge, Value
from services.containers.deploy.local_files import LocalFiles, read_text
from services.containers.model.environment import MAX_TOTAL_BYTES

_MAX_FILE_BYTES = 1 << 20
_MAX_FILES = 500
_MAX_CHARACTERS = 4 << 20
_MAX_DEPTH = 30
_INCLUDED = ("services", "volumes", "networks", "secrets", "configs")


@dataclass
class ProjectLoader:
    """Reads the files of one project, within limits for all of them together."""

    document: Document
    _sizes: list[int] = field(default_factory=list)
    """The number of characters in each file that has been read."""
    _extended: dict[tuple[ComposeFile, Path], Value] = field(default_factory=dict)
    """The files that `extends` has named, by the referring file and the path. Each is read once."""

    def read(self, paths: Iterable[Path], like: ComposeFile) -> Iterator[Value]:
        """Yield the YAML documents of files, which get the variables and directory of `like`."""
        for path in paths:
            text = self._text(path, _MAX_FILE_BYTES)
            yield from self.document.parse(text, replace(like, name=str(path)))

    def read_variables(self, paths: Iterable[Path], known: Mapping[str, str]) -> dict[str, str]:
        """Return the variables that files set. `${NAME}` in them is looked up in `known` first."""
        found: dict[str, str] = {}
        for path in paths:
            text = self._text(path, MAX_TOTAL_BYTES)
            found = variables.parse_file(text, str(path), known, self.document.warn, found)
        return found

    def joined(self, roots: Iterable[Value], includers: Sequence[str] = ()) -> Value:
        """Merge a file and its override files, after replacing their `include` and `extends`.

        `includers` are the files that have led to this one, by which a cycle is detected.
        """
        resolved = (self._with_bases(self._with_includes(root, includers)) for root in roots)
        return reduce(merge.merged, resolved)

    def _text(self, path: Path, limit: int) -> str:
        text = read_text(path, limit)
        self._sizes.append(len(text))
        if len(self._sizes) > _MAX_FILES or sum(self._sizes) > _MAX_CHARACTERS:
            raise TooLarge(
                f"{path}: a project can have {_MAX_FILES} files, with {_MAX_CHARACTERS} characters"
            )
        return text

    def _with_includes(self, root: Value, includers: Sequence[str]) -> Value:
        top = root.entries_and_resets()
        if not (include := top.pop("include", None)):
            return root
        for item in include.items():
            with item.collected():
                included = self._included(item, (*includers, root.file.name))
                for key, section in included.fields((*_INCLUDED, "name", "version")).items():
                    if key in _INCLUDED:
                        top[key] = merge.merged(section, top[key], [key]) if key in top else section
        return merge.with_entries(root, top)

    def _included(self, item: Value, includers: Sequence[str]) -> Value:
        """Read one entry of `include`. `includers` are the files that have led to it."""
        keys = ("path", "project_directory", "env_file")
        fields = item.fields(keys) if item.is_mapping else {"path": item}
        paths = {key: list(map(_local_path, value.items())) for key, value in fields.items()}
        if not paths.get("path"):
            raise item.error("it needs a path")
        if any(str(path) in includers for path in paths["path"]) or len(includers) > _MAX_DEPTH:
            raise item.error("the files include each other, or are nested too deeply")
        directory, *_ = paths.get("project_directory") or [paths["path"][0].parent]
        env_files = paths.get("env_file") or filter(Path.is_file, [directory / ".env"])
        from_env_files = self.read_variables(env_files, item.file.variables)
        included_variables = from_env_files | dict(item.file.variables)
        files = LocalFiles(directory)
        # The project's variables win over those of the included file's `.env`. A ChainMap is used,
        # and no copy, because the project gets COMPOSE_PROJECT_NAME only after all files are read.
        like = ComposeFile("", ChainMap(self.document.variables, included_variables), files, files)
        return self.joined(self.read(paths["path"], like), includers)

    def _with_bases(self, root: Value) -> Value:
        """Return a file's top level, in which each service has been merged with its base."""
        top = root.entries_and_resets()
        if "services" not in top:
            return root
        services = top["services"].entries_and_resets()
        for name, service in services.items():
            with service.collected():
                services[name] = self._with_base(service, services)
        top["services"] = merge.with_entries(top["services"], services)
        return merge.with_entries(root, top)

    def _with_base(self, service: Value, services: Mapping[str, Value], depth: int = 0) -> Value:
        """Return a service merged with its base, or unchanged if it has no `extends`.

        The base is looked up in `services`, which are those of the same file, unless `extends`
        names another `file`.
        """
        own = service.entries_and_resets()
        if not (extends := own.pop("extends", None)):
            return service
        with extends.collected():
            keys = ("service", "file")
            fields = extends.fields(keys) if extends.is_mapping else {"service": extends}
            if depth > _MAX_DEPTH:
                raise extends.error("the services extend each other, or are nested too deeply")
            if "file" in fields:
                services = self._services_in(fields["file"])
            name = fields["service"].text() if "service" in fields else ""
            if name not in services:
                raise extends.error(f"there is no service {name!r} to extend")
            base = self._with_base(services[name], services, depth + 1)
            both = merge.merged(base, merge.with_entries(service, own), ("services", name))
            own = both.entries_and_resets()
        return merge.with_entries(service, own)

    def _services_in(self, reference: Value) -> dict[str, Value]:
        """Return the services of the file that `extends` names.

        That file gets the referring file's variables, but its paths are relative to its own
        directory (`neighbours`).
        """
        path = _local_path(reference)
        key = (reference.file, path)
        if key not in self._extended:
            like = replace(reference.file, neighbours=LocalFiles(path.parent))
            self._extended[key] = reduce(merge.merged, self.read([path], like))
        section = self._extended[key].entries().get("services")
        return section.entries() if section else {}


def _local_path(value: Value) -> Path:
    if "://" in value.text() or value.text().startswith("git@"):
        raise value.error("gear reads only local files here", "download it first")
    return value.file.neighbours.path(value.text())
