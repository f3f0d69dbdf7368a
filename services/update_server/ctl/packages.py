"""The command `package`. `download` and `create bulk` exchange the original's info.json files."""

from __future__ import annotations

import base64
import hashlib
import json
import posixpath
from collections.abc import Callable, Iterable, Iterator
from functools import partial
from pathlib import Path
from typing import Any, BinaryIO
from urllib.parse import quote, urlsplit

from services.lib import files
from services.lib.cli.commands import Command
from services.lib.cli.flags import Flag
from services.lib.errors import StrakeError
from services.lib.http.client import Client
from services.lib.release import architectures
from services.lib.text import textfile
from services.update_server.ctl.call import APP, Call, Columns, Record, note, text
from services.update_server.ctl.client import TIMEOUT_SECONDS, path
from services.update_server.ctl.flags import UsageError

_COLUMNS: Columns = {"Version": "version", "URL": "url", "Size": "size"}
_INFO_KEYS = {
    "appId": "app_id",
    "version": "version",
    "url": "url",
    "size": "size",
    "sha1Sum": "sha1",
    "sha256Sum": "sha256",
    "metadataSignatureRsa": "metadata_signature",
    "metadataSize": "metadata_size",
    "releaseNotes": "release_notes",
}
"""The keys of an info.json file, and their names in the API."""
_META_KEYS = {"metadata_signature_rsa": "metadata_signature", "metadata_size": "metadata_size"}
_VERSION = Flag("version", "The package's version", required=True)
_CHUNK_BYTES = 1 << 20


def _list(call: Call) -> None:
    packages = call.items(call.in_app("packages"))
    columns = _COLUMNS
    if any(package["offers"] for package in packages):
        columns = {**columns, "Signed For": _signed_for}
    if any(len(_architectures(package)) > 1 for package in packages):
        columns = {**columns, "Architectures": _architectures}
    call.table(columns, packages)


def _architectures(package: Record) -> list[str]:
    others = (
        name for offer in package["offers"].values() for name in offer.get("architectures", ())
    )
    return [architectures.DEFAULT.name, *sorted(set(others))]


def _signed_for(package: Record) -> list[str]:
    def terms(offer: Record) -> str:
        if offer["withdrawn"] is not None:
            return "(withdrawn)"
        return f"({offer['percent']}%)" if offer["percent"] < 100 else ""

    return [name + terms(offer) for name, offer in package["offers"].items()]


def _create(call: Call) -> None:
    try:
        with open(call["file"], "rb") as file:
            new = {
                "version": call["version"],
                "url": call["url"],
                **_measure(iter(partial(file.read, _CHUNK_BYTES), b"")),
            }
    except OSError as error:
        raise StrakeError(f"cannot read {call['file']}: {error.strerror}") from None
    if call["meta"]:
        new |= _read_json(Path(call["meta"]), _META_KEYS)
    if call["release-notes"]:
        new["release_notes"] = textfile.read(Path(call["release-notes"]))
    call.table(_COLUMNS, call.client.send("POST", call.in_app("packages"), new))


def _delete(call: Call) -> None:
    packages = call.items(call.in_app("packages"))
    call.client.send("DELETE", call.in_app("packages", call["version"]))
    deleted = (package for package in packages if package["version"] == call["version"])
    call.table(_COLUMNS, next(deleted, []))


def _measure(
    chunks: Iterable[bytes], copy: BinaryIO | None = None, limit: int = 0
) -> dict[str, Any]:
    """Return a stream's size and hashes. It is read to its end, or to just beyond `limit`."""
    hashes = {name: hashlib.new(name) for name in ("sha1", "sha256")}
    size = 0
    for chunk in chunks:
        size += len(chunk)
        for digest in hashes.values():
            digest.update(chunk)
        if copy:
            copy.write(chunk)
        if 0 < limit < size:
            break
    encoded = {name: base64.b64encode(digest.digest()).decode() for name, digest in hashes.items()}
    return {"size": size} | encoded


def _read_json(file: Path, keys: dict[str, str]) -> dict[str, Any]:
    """Return the non-empty values of a JSON file. `keys` maps its keys to those of the API."""
    try:
        document = json.loads(textfile.read(file))
    except ValueError as error:
        raise StrakeError(f"{file} is not valid JSON: {error}") from None
    if not isinstance(document, dict) or not keys.keys() & document.keys():
        raise StrakeError(f"{file} has none of the keys {', '.join(keys)}")
    return {name: document[key] for key, name in keys.items() if document.get(key)}


def _file_name(app_id: str, package: Record, suffix: str = "") -> str:
    suffix = suffix or posixpath.basename(urlsplit(package.get("url", "")).path)
    return f"{app_id}_{package.get('version')}_{suffix}".replace("/", "_")


def _each(call: Call, work: Iterable[tuple[str, Callable[[], Record]]]) -> None:
    """Do all the work, print the packages, and fail at the end if any part has failed."""
    done = []
    failed = []
    for name, step in work:
        try:
            done.append(step())
        except StrakeError as error:
            failed.append(f"{name}: {error.message}")
    call.table(_COLUMNS, done)
    if failed:
        total = len(failed) + len(done)
        raise StrakeError(f"{len(failed)} of {total} packages failed: {'; '.join(failed)}")


def _create_bulk(call: Call) -> None:
    def create(file: Path) -> Record:
        new = _read_json(file, _INFO_KEYS)
        if not (app_id := new.pop("app_id", None)):
            raise StrakeError("it has no appId")
        if call["base-url"]:
            new["url"] = f"{call['base-url'].rstrip('/')}/{quote(_file_name(app_id, new))}"
        created: Record = call.client.send("POST", path("apps", app_id, "packages"), new)
        return created

    info_files = sorted(Path(call["dir"]).glob("*info.json"))
    if not info_files:
        raise StrakeError(
            f"there is no *info.json in {call['dir']}", "run `package download` first"
        )
    _each(call, ((file.name, partial(create, file)) for file in info_files))
    if call["base-url"]:
        note(f"serve the payloads in {call['dir']} at {call['base-url']}")


def _download(call: Call) -> None:
    if call["version"] and call["min-version"]:
        raise UsageError("--version and --min-version exclude each other")
    chosen = list(_chosen(call))
    if not chosen:
        raise StrakeError(
            "no package with a URL matches", "copy signed releases by mirroring their repository"
        )
    directory = Path(call["dir"])
    _each(call, ((text(package["url"]), partial(_save, package, directory)) for package in chosen))


def _chosen(call: Call) -> Iterator[Record]:
    from services.update_server.model import is_version, version_key

    lowest = call["min-version"]
    if lowest and not is_version(lowest):
        raise UsageError(f"--min-version {lowest!r} is not a version such as 1.2.3")
    app_ids = [call["app-id"]] if call["app-id"] else [app["id"] for app in call.items("apps")]
    for app_id in app_ids:
        for package in call.items(path("apps", app_id, "packages")):
            too_old = lowest and version_key(package["version"]) < version_key(lowest)
            if package["url"] and call["version"] in (None, package["version"]) and not too_old:
                yield package


def _save(package: Record, directory: Path) -> Record:
    if urlsplit(package["url"]).scheme not in ("http", "https"):
        raise StrakeError("only HTTP and HTTPS can be downloaded")
    try:
        directory.mkdir(parents=True, exist_ok=True)
        with (
            Client(TIMEOUT_SECONDS).open(package["url"]) as response,
            files.atomic_writer(directory / _file_name(package["app_id"], package)) as file,
        ):
            measured = _measure(response.chunks(), copy=file, limit=package["size"])
            for name, value in measured.items():
                if package[name] and package[name] != value:
                    raise StrakeError(f"the file's {name} differs from the package's")
        info = {key: str(package[name]) for key, name in _INFO_KEYS.items() if package[name]}
        info_name = _file_name(package["app_id"], package, "info.json")
        files.write(directory / info_name, json.dumps(info).encode())
    except (OSError, UnicodeError) as error:
        raise StrakeError(str(error)) from None
    return package


COMMANDS = (
    Command("package", "", "Manage the versions of an application."),
    Command("package list", "", "List an application's packages.", _list, (APP,)),
    Command(
        "package create",
        "",
        "Add a package. The file is not uploaded: machines download it from the URL.",
        _create,
        (
            APP,
            _VERSION,
            Flag("url", "The file's URL", required=True),
            Flag("file", "A local copy of the file, for its size and hashes", required=True),
            Flag("meta", "A JSON file with metadata_size and metadata_signature_rsa"),
            Flag("release-notes", "A text file with release notes"),
        ),
    ),
    Command(
        "package create bulk",
        "",
        "Add the packages that `package download` saved.",
        _create_bulk,
        (
            Flag("dir", "The directory with the info.json files", default="."),
            Flag("base-url", "The URL at which you serve that directory"),
        ),
    ),
    Command("package delete", "", "Delete an unused package.", _delete, (APP, _VERSION)),
    Command(
        "package download",
        "",
        "Download and verify packages that have a URL.",
        _download,
        (
            Flag("app-id", "Only this application"),
            Flag("version", "Only this version"),
            Flag("min-version", "Only this version and newer ones"),
            Flag("dir", "The directory for the files", default="."),
        ),
    ),
)
