"""Find what Compose would read besides a project's main file: variables and further files."""

from __future__ import annotations

import glob
from collections.abc import Mapping, Sequence
from contextlib import suppress
from pathlib import Path

from services.containers.api.errors import Invalid
from services.containers.deploy.compose.document import ComposeFile, Document, Value
from services.containers.deploy.compose.references import ProjectLoader
from services.containers.deploy.local_files import LocalFiles

_STEMS = ("compose", "docker-compose")
_OVERRIDES = [f"{stem}.override.{suffix}" for stem in _STEMS for suffix in ("yml", "yaml")]


def load(
    text: str,
    where: str,
    files: LocalFiles,
    environment: Mapping[str, str],
    env_files: Sequence[str],
) -> Value:
    """Return the top level of a project's merged files. Raises Invalid.

    `text` is the main file's content, and `where` is its path or URL. `environment` has the shell's
    variables, and `env_files` are the values of `--env-file`. A file from a URL has no
    `files.directory`, and so gets neither a `.env` nor an override file.
    """
    document = Document({})
    loader = ProjectLoader(document)
    file_variables = loader.read_variables(
        _variable_files(Path(where).name, files, environment, env_files), environment
    )
    document.variables = file_variables | dict(environment)
    # A file may have several YAML documents. `roots` has the top level of each.
    roots = document.parse(text, ComposeFile(where, document.variables, files, files))
    if roots[0].is_null:
        raise Invalid(f"{where}: the file is empty")
    paths = _further_files(files.path(Path(where).name), files, document) if files.directory else []
    return loader.joined([*roots, *loader.read(paths, roots[0].file)])


def _variable_files(
    main: str, files: LocalFiles, environment: Mapping[str, str], named: Sequence[str]
) -> list[Path]:
    """Return the files with the project's variables.

    The files of `--env-file` (`named`) or of `COMPOSE_ENV_FILES` are used alone. Without those, the
    `.env` beside the main file is used.

    The working directory's `.env` may point to a project elsewhere, with a line such as
    `COMPOSE_FILE=app/compose.yaml`. That `.env` is then read too, after app/.env.
    """
    from_environment = [
        name for name in environment.get("COMPOSE_ENV_FILES", "").split(",") if name
    ]
    if names := named or from_environment:
        return list(map(Path, names))
    if environment.get("COMPOSE_DISABLE_ENV_FILE", "").lower() in ("1", "true"):
        return []
    if not files.directory:
        return []
    paths = [files.path(".env")]
    if _is_selected_here(files.path(main), environment) and not files.directory.samefile("."):
        paths.append(Path(".env"))
    return list(filter(Path.is_file, paths))


def _is_selected_here(main: Path, environment: Mapping[str, str]) -> bool:
    """Return whether the working directory's `.env` makes `main` the first of `COMPOSE_FILE`."""
    with suppress(Invalid, OSError):  # That `.env` may be another program's, in another format.
        if Path(".env").is_file():
            file_variables = ProjectLoader(Document({})).read_variables([Path(".env")], environment)
            listed = _listed(file_variables | dict(environment))
            return bool(listed) and main.samefile(listed[0])
    return False


def _listed(variables: Mapping[str, str]) -> list[str]:
    """Return the files in `COMPOSE_FILE`."""
    separator = variables.get("COMPOSE_PATH_SEPARATOR") or ":"
    return list(filter(None, variables.get("COMPOSE_FILE", "").split(separator)))


def _further_files(main: Path, files: LocalFiles, document: Document) -> list[Path]:
    """Return the files that are merged into the main file.

    With `COMPOSE_FILE=compose.yaml:prod.yaml`, that is prod.yaml. The list must start with the main
    file, and its paths may be relative to the project's directory or to the working directory.

    Without that variable, a main file with a default name such as compose.yaml gets the first of
    `_OVERRIDES` that exists. A main file such as app.yaml gets none, as with Compose's `--file`.
    Each override file that is left unused, such as app.override.yaml, gets a warning.
    """
    if listed := _listed(document.variables):
        for base in (files, LocalFiles(Path())):
            first, *others = map(base.path, listed)
            if first.resolve() == main.resolve():
                return others
        raise Invalid(
            f"COMPOSE_FILE starts with {first}, and not with {main.name}",
            f"deploy that file, or set COMPOSE_FILE={main.name}",
        )
    present = [
        path for path in map(files.path, _OVERRIDES) if main.stem in _STEMS and path.exists()
    ]
    alike = main.parent.glob(f"{glob.escape(main.stem)}.override.y*ml")
    used = present[:1]
    for path in sorted({*present, *alike}.difference(used)):
        document.warn(
            f"gear ignores {path.name}, as Compose does; to merge it, list it in COMPOSE_FILE"
        )
    return used
