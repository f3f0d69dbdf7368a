"""Read a deployment file or a Compose file from a path or a URL."""

from __future__ import annotations

import json
import os
import re
from collections.abc import Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any, NamedTuple
from urllib.parse import unquote, urlsplit

from services.containers.api.errors import Invalid
from services.containers.api.routes import MAX_DEPLOYMENT_BYTES
from services.containers.deploy import file_format
from services.containers.deploy.description import Description
from services.containers.deploy.local_files import LocalFiles, Unread, read_text
from services.lib.text import textfile
from services.lib.text.redaction import shown_location

_MAX_BYTES = 1 << 20
_REMOTE = ("http://", "https://")
_URL = re.compile(r"[A-Za-z][A-Za-z0-9+.-]*://")


class Source(NamedTuple):
    """A deployment file or a Compose file, after it has been read."""

    description: Description
    origin: str
    """The file's full path, or its URL without secrets."""
    warnings: Sequence[str] = ()
    is_compose: bool = False
    has_derived_name: bool = False
    """Whether a Compose project is only named after its directory."""
    written_name: str = ""
    """The `name` of a Compose file, if the project's name is a normalized form of it."""


def read(
    source: str,
    timeout: float = 300,
    insecure: bool = False,
    *,
    name: str = "",
    env_files: Sequence[str] = (),
    host_access: bool = False,
) -> Source:
    """Read a deployment file or a Compose file, and the files that it names. Raises Invalid.

    Args:
        host_access: whether the file may give containers the host's network, devices or rights.
    """
    text = _text(source, timeout, insecure)
    where = shown_location(source)
    path = None if source.startswith(_REMOTE) else Path(os.path.abspath(_path(source)))
    files = LocalFiles(path and path.parent)
    origin = origin_of(source)
    if not _is_compose(source, text):
        if env_files:
            raise Invalid("--env-file is only for Compose files", "list it in EnvironmentFiles")
        wanted = _from_json(text, where, files)
        if not host_access:
            _refuse_host_access(wanted, where)
        return Source(replace(wanted, name=name or wanted.name), origin, files.warnings)
    from services.containers.deploy.compose import project  # YAML is slow to load.

    # A file from a URL gets none of the shell's variables, which may include the user's secrets.
    found = project.read(
        text, where, files, os.environ if path else {}, env_files, name, host_access=host_access
    )
    return Source(
        found.description,
        origin,
        found.warnings,
        is_compose=True,
        has_derived_name=found.has_derived_name,
        written_name=found.written_name,
    )


def _refuse_host_access(wanted: Description, where: str) -> None:
    for component in wanted.components.values():
        if fields := ", ".join(component.template.settings.host_access):
            message = f"{where}: container {component.name}: {fields} gives access to the host"
            raise Invalid(message, file_format.HOST_ACCESS_HINT)


def origin_of(source: str) -> str:
    """Return a file's full path, or its URL without secrets."""
    return shown_location(source) if source.startswith(_REMOTE) else os.path.abspath(_path(source))


def load(source: str) -> Description:
    """Return the description in a deployment file, without the files it names. Raises Invalid."""
    text = _text(source, 300, insecure=False)
    if _is_compose(source, text):
        raise Invalid(
            f"{shown_location(source)} is a Compose file that you have not deployed from here",
            "name the project instead, as [HOST/]PROJECT",
        )
    return _from_json(text, shown_location(source), Unread())


def _text(source: str, timeout: float, insecure: bool) -> str:
    """Return the content of a file or URL. Raises Invalid.

    A local deployment file may have up to `MAX_DEPLOYMENT_BYTES`. A download and a Compose file
    have the lower limit `_MAX_BYTES`. A Compose file is not always recognized by its name, so that
    limit is checked again once the content is known.
    """
    if source.startswith(_REMOTE):
        return textfile.decode(
            _download(source, timeout, insecure), shown_location(source), Invalid
        )
    if _URL.match(source) and not source.startswith("file://"):
        raise Invalid(
            f"cannot read {shown_location(source)}", "use a path, or a file, http or https URL"
        )
    text = read_text(
        _path(source), _MAX_BYTES if has_compose_name(source) else MAX_DEPLOYMENT_BYTES
    )
    if _is_compose(source, text) and len(text) > _MAX_BYTES:
        raise Invalid(f"{source} is larger than {_MAX_BYTES} bytes")
    return text


def has_compose_name(source: str) -> bool:
    return _path(source).suffix in (".yaml", ".yml")


def _is_compose(source: str, text: str) -> bool:
    """Return whether a file is a Compose file, as opposed to a JSON deployment file.

    A text that starts with `{` is normally a deployment file. But tools also generate Compose files
    as JSON, so it is a Compose file if its name ends in .yaml or .yml and it has an object
    `services`. For any other text, either such a name or a line that starts with `services:` is
    enough.
    """
    if text.lstrip().startswith("{"):
        return has_compose_name(source) and bool(re.search(r'[{,]\s*"?services"?\s*:\s*{', text))
    return has_compose_name(source) or bool(re.search("(?m)^services:", text))


def _from_json(text: str, where: str, files: file_format.Files) -> Description:
    with file_format.located(where):
        try:
            document = json.loads(text, object_pairs_hook=_object)
        except json.JSONDecodeError as error:
            position = f"line {error.lineno}, column {error.colno}"
            raise Invalid(f"not valid JSON at {position}: {error.msg.lower()}") from None
        except (ValueError, RecursionError):
            raise Invalid("not valid JSON: a value is too long or nested too deeply") from None
        return file_format.from_json(document, files)


def base_name(source: str) -> str:
    """Return the file's name. A result file such as app.json.20240131-120000 gives app.json."""
    return re.sub(r"\.\d{8}-\d{6}\Z", "", _path(source).name) or "deployment.json"


def default_name(source: str) -> str:
    """Return the name for a new deployment."""
    stem = base_name(source).removesuffix(".json")
    return re.sub(r"[^A-Za-z0-9_.]+", "-", stem).strip("-_.")[:50] or "deployment"


def _path(source: str) -> Path:
    return Path(unquote(urlsplit(source).path) if _URL.match(source) else source)


def _object(pairs: list[tuple[str, Any]]) -> dict[str, Any]:
    """Build a JSON object, and refuse two keys that are equal or differ only in case."""
    seen = set()
    for key, _ in pairs:
        if key.lower() in seen:
            raise Invalid(f"the field {key!r} is given twice in one object")
        seen.add(key.lower())
    return dict(pairs)


def _download(url: str, timeout: float, insecure: bool) -> bytes:
    # Imported here, because these are slow to load and rarely needed.
    from services.lib.http.client import Client
    from services.lib.http.errors import HttpError
    from services.lib.http.tls import client_context

    client = Client(timeout, tls=lambda: client_context(verify=not insecure))
    try:
        return client.read(url, _MAX_BYTES, headers={"Accept": "application/json"})
    except HttpError as error:
        # Only an error about the server's certificate has the attribute `verify_message`.
        is_untrusted = hasattr(error.__cause__, "verify_message")
        hint = f"{error.hint}; or pass --insecure to accept it" if is_untrusted else error.hint
        raise Invalid(f"cannot download {error.message}", hint) from None
