"""The values of `docker buildx build`'s flags. Each function raises BuildKitError.

Relative paths are resolved against `base`, the caller's directory.
"""

import csv
import os
import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import BinaryIO, cast, get_args

from services.lib.buildkit import BuildKitError, Cache, OciLayout, Output
from services.lib.buildkit.plan import is_url
from services.lib.buildkit.specs import OutputType
from services.lib.text.sizes import parse_size

_TYPES = get_args(OutputType)
_IMAGE_TYPES = ("oci", "docker", "image", "registry")
_WORD = r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
_TAG = re.compile(rf"(?:[\w.-]+(?::\d+)?/)?{_WORD}(?:/{_WORD})*(?::\w[\w.-]{{0,127}})?", re.ASCII)


def fields(flag: str, text: str) -> dict[str, str]:
    """Parse `KEY=VALUE,KEY=VALUE`, in which a field with commas is quoted as in CSV."""
    try:
        parts = [part.partition("=") for part in next(csv.reader([text], strict=True))]
    except csv.Error as error:
        raise BuildKitError(f"{flag} {text} is not valid: {error}") from error
    if not parts or not all(key and equals for key, equals, _ in parts):
        raise BuildKitError(f"{flag} {text} is not valid", "write KEY=VALUE,KEY=VALUE")
    return {key.strip().lower(): value for key, _, value in parts}


def pairs(flag: str, texts: Iterable[str], defaults: Mapping[str, str] | None) -> dict[str, str]:
    """Parse `NAME=VALUE`s.

    A bare `NAME` takes its value from `defaults`, and is left out if it is not there. If `defaults`
    is None, its value is empty.
    """
    values = {}
    for name, equals, value in (text.partition("=") for text in texts):
        if not name:
            raise BuildKitError(f"{flag} {equals}{value} has no name", "write NAME=VALUE")
        if equals or defaults is None:
            values[name] = value
        elif name in defaults:
            values[name] = defaults[name]
    return values


def output(text: str, base: Path, stdout: BinaryIO) -> Output:
    """Parse `type=TYPE,dest=PATH,...`, `TYPE=PATH,...`, a directory, or `-` for a tar archive."""
    if text and "=" not in text:
        return Output("tar", stdout) if text == "-" else Output("local", base / text)
    attrs = fields("--output", text)
    kind, dest = _pop_type_and_dest(attrs)
    if kind not in _TYPES or dest == "":
        raise BuildKitError(
            f"--output {text} needs {'a path' if dest == '' else 'a known type'}",
            f"write TYPE=PATH or type=TYPE,dest=PATH; the types are {', '.join(_TYPES)}",
        )
    if dest is None and kind in ("oci", "tar"):
        dest = "-"
    place: Path | BinaryIO | None = None
    if dest is not None:
        place = stdout if dest == "-" else base / dest
    return Output(cast(OutputType, kind), place, attrs)


def _pop_type_and_dest(attrs: dict[str, str]) -> tuple[str, str | None]:
    kind = attrs.pop("type", "")
    dest = attrs.pop("dest", None)
    if not kind and dest is None and (first := next(iter(attrs))) in _TYPES:  # TYPE=PATH
        kind = first
        value = attrs.pop(first)
        if kind in ("image", "registry"):
            attrs["name"] = value
        else:
            dest = value
    return kind, dest


def named(outputs: Sequence[Output], tags: Sequence[str], extra: Mapping[str, str]) -> list[Output]:
    """Give the outputs that are images these tags, and the attributes `extra`."""
    for tag in tags:
        if not _TAG.fullmatch(tag):
            raise BuildKitError(f"{tag!r} is not a valid tag", "write NAME[:VERSION] in lowercase")

    def with_names(out: Output) -> Output:
        names = ",".join(dict.fromkeys(filter(None, (out.attrs.get("name"), *tags))))
        attrs = {**extra, **out.attrs}
        if names:
            attrs["name"] = names
        return replace(out, attrs=attrs)

    return [with_names(out) if out.type in _IMAGE_TYPES else out for out in outputs]


def annotation_attrs(texts: Iterable[str]) -> dict[str, str]:
    """Return the exporter's attributes for `[LEVEL,...:]KEY=VALUE`s."""
    attrs: dict[str, str] = {}
    for name, value in pairs("--annotation", texts, defaults=None).items():
        levels, _, key = name.rpartition(":")
        attrs |= {f"annotation-{level or 'manifest'}.{key}": value for level in levels.split(",")}
    return attrs


def cache(flag: str, text: str, base: Path) -> Cache:
    """Parse `type=TYPE,...` or an image's name, for `--cache-from` or `--cache-to`."""
    if text and "=" not in text:
        return Cache("registry", attrs={"ref": text})
    attrs = fields(flag, text)
    if not (kind := attrs.pop("type", "")):
        raise BuildKitError(f"{flag} {text} has no type", "add type=registry, local or inline")
    if kind != "local":
        return Cache(kind, attrs=attrs)
    key = "src" if flag == "--cache-from" else "dest"
    if not (directory := attrs.pop(key, "")):
        raise BuildKitError(f"{flag} {text} names no directory", f"add {key}=DIRECTORY")
    return Cache(kind, base / directory, attrs)


def secret(text: str, base: Path, env: Mapping[str, str]) -> tuple[str, bytes | Path]:
    """Parse `id=ID[,src=FILE|,env=NAME]`. ID alone is a variable, or else a file."""
    attrs = fields("--secret", text)
    name = attrs.pop("id", "")
    kind = attrs.pop("type", "")
    source = attrs.pop("src", "") or attrs.pop("source", "")
    variable = attrs.pop("env", "")
    if not name or attrs or kind not in ("", "file", "env"):
        raise BuildKitError("--secret is not valid", "write id=ID,src=FILE or id=ID,env=VARIABLE")
    names_a_variable = not kind and not source and name in env
    if kind == "env" or names_a_variable:
        variable = variable or source or name
    if not variable:
        path = source or name
        return name, base / (os.path.expanduser(path) if path.startswith("~/") else path)
    if variable not in env:
        raise BuildKitError(f"the variable {variable} for the secret {name} is not set")
    return name, os.fsencode(env[variable])


def ssh(text: str, base: Path, env: Mapping[str, str]) -> tuple[str, Path]:
    """Parse `ID[=SOCKET]`."""
    name, _, path = text.partition("=")
    path = path or env.get("SSH_AUTH_SOCK", "")
    if not path:
        raise BuildKitError(
            f"--ssh {text} needs an SSH agent, but SSH_AUTH_SOCK is not set",
            "start one, and add your key",
            command='eval "$(ssh-agent)" && ssh-add',
        )
    return name or "default", base / path


def context(text: str, base: Path) -> tuple[str, Path | OciLayout | str]:
    """Parse `NAME=SOURCE` of `--build-context`."""
    name, _, source = text.partition("=")
    if not name or not source:
        raise BuildKitError(f"--build-context {text} is not valid", "write NAME=PATH or NAME=URL")
    if source.startswith("docker-image://") or is_url(source):
        return name, source
    pattern = r"oci-layout://(.+?)(?::(\w[\w.-]*))?(?:@(sha\d+:\w+))?"
    if layout := re.fullmatch(pattern, source):
        directory, tag, digest = layout.groups("")
        return name, OciLayout(base / directory, digest, tag)
    return name, base / source


def hosts(texts: Iterable[str]) -> str:
    """Return the frontend's option for `HOST:IP`s or `HOST=IP`s."""
    entries = []
    for text in texts:
        if not (match := re.fullmatch(r"([^:=,]+)[:=]\[?([0-9a-fA-F:.]+)\]?", text)):
            raise BuildKitError(f"--add-host {text} is not valid", "write HOST=IP")
        entries.append(f"{match[1]}={match[2]}")
    return ",".join(entries)


def size(flag: str, text: str) -> int:
    """Parse a number of bytes with a binary unit, such as `64m`."""
    try:
        return parse_size(text)
    except ValueError:
        raise BuildKitError(f"{flag} {text} is not a size", "write it as 64m or 2g") from None


def attestations(texts: Iterable[str], shorthands: Mapping[str, str | None]) -> dict[str, str]:
    """Return the frontend's options for `--attest`, and for `--provenance` and `--sbom`.

    `shorthands` has the values of the latter two, such as {"provenance": "mode=max", "sbom": None}.
    """
    wanted = list(texts)
    for kind, value in shorthands.items():
        if value is None or value.lower() in ("false", "0"):
            continue
        options = "" if value.lower() in ("true", "1") else f",{value}"
        wanted.append(f"type={kind}{options}")
    attrs = {}
    for text in wanted:
        given = fields("--attest", text)
        if given.get("type") not in ("provenance", "sbom"):
            raise BuildKitError(f"--attest {text} is not valid", "add type=provenance or type=sbom")
        if given.get("disabled", "false") == "false":
            attrs[f"attest:{given['type']}"] = text
    return attrs
