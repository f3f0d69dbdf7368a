"""Find the image that a command line names, and fetch it into podman's storage if necessary.

An image is a Docker image or an *ACI*, which is rkt's own format: an archive with a manifest.
"""

from __future__ import annotations

import hashlib
import json
import os
import sys
import tempfile
import time
from collections.abc import Iterator
from contextlib import contextmanager
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any
from urllib.parse import urlsplit

from services.containers.rkt import credentials, engine, manifest
from services.containers.rkt.flags import Flags, Settings, Table, Unsupported
from services.containers.rkt.images import Image, Store, recorded_source
from services.containers.trust import admission, names
from services.lib.errors import StrakeError
from services.lib.machine import image_policy
from services.lib.text.redaction import shown_location, without_login

FLAGS: Table = {"pull-policy": None, "store-only": "true", "no-store": "true", "signature": None}

_QUAY = "quay.io/"
"""Quay served each of its Docker images as an ACI of the same name."""
_SKIP = "--insecure-options=image"
_TAG_LENGTH = len("sha512-") + 32


def pull_policy(flags: Flags, default: str) -> str:
    if flags.switch("store-only") and flags.switch("no-store"):
        raise StrakeError("both --store-only and --no-store are given")
    if flags.switch("store-only"):
        return "never"
    if flags.switch("no-store"):
        return "update"
    return flags.choice("pull-policy", default, *sorted({"never", "new", "update"} - {default}))


@dataclass(frozen=True, slots=True)
class Fetcher:
    settings: Settings
    policy: str
    """`never`, `new` or `update`."""

    @property
    def _store(self) -> Store:
        return Store(self.settings.data)

    def get(self, reference: str, signature: str = "") -> Image:
        """Return an image that is in podman's storage, and that the signature policy accepts."""
        if reference.startswith("docker:"):
            if signature:
                raise Unsupported("--signature for a Docker image", "see `gear trust --help`")
            image = self._docker(reference.removeprefix("docker:").removeprefix("//"))
        elif reference.startswith(("http://", "https://")):
            known = self._store.fetched_from(reference)
            stored = self._usable(known) if known and self.policy != "update" else None
            if stored:
                image = stored
            else:
                self._check_may_fetch(reference)
                image = self._aci(reference, signature)
        elif _is_path(reference):
            image = self._aci(reference, signature)
        else:
            image = self._by_name(reference)
        return self._store.save(replace(image, last_used=time.time()))

    def _check_may_fetch(self, reference: str) -> None:
        if self.policy == "never":
            raise StrakeError(
                f"{shown_location(reference)} is not in the store, and the pull policy is never"
            )

    def _by_name(self, reference: str) -> Image:
        known = self._store.find(reference)
        is_quay = reference.startswith(_QUAY)
        if known:
            # For an image from Quay's registry, `_docker` applies the pull policy.
            is_from_quay = is_quay and known.is_docker
            if not is_from_quay and (stored := self._usable(known)):
                return stored
        if is_quay:
            return self._docker(reference, trusts_host=self.settings.trusts_https)
        if known or reference.startswith("sha512-"):
            raise StrakeError(f"the image {reference} is not in the store", "fetch it again")
        raise Unsupported(
            f"{reference} is not in the store, and the discovery of images by name",
            f"write docker://{reference}, or the path or URL of an ACI file",
        )

    def _usable(self, image: Image) -> Image | None:
        """Return a known image if podman still has it. Raise if the policy refuses it."""
        if not engine.succeeds("image", "exists", image.podman_id):
            return None
        name = image.source.removeprefix("docker://")
        if not image.is_docker:
            if not image.signed:
                admission.admit_archive()
        # `_docker` gives the signed image of this name, which must be the known one.
        elif admission.requires_signature(name) and self._docker(name).id != image.id:
            raise admission.ImageRefused(f"{image.id[:19]} is not the signed image {name}")
        return image

    def _docker(self, reference: str, *, trusts_host: bool = False) -> Image:
        """Return a Docker image, and pull it if the pull policy asks for that.

        As in rkt, a pull needs a trusted key, unless `trusts_host` or `--insecure-options=image`
        waives that. The machine's signature policy (`admission`) applies in any case.
        """
        name = names.qualified(reference)
        before = _inspect(name)
        is_local = before is not None and name.startswith("localhost/")
        with self._pull_flags(name) as flags:
            if before is None or (self.policy == "update" and not is_local):
                self._check_may_fetch(name)
                if not (trusts_host or "image" in self.settings.insecure):
                    _require_trusted_key(name)
                admission.pull(name, flags)
            admission.admit(name, pull_flags=flags)
        after = _inspect(name)
        if after is None:
            raise StrakeError(f"{name} was removed while it was being fetched", "try again")
        # rkt's ID is the digest of an ACI. A Docker image has none, so an ID is made up for it.
        image_id = f"sha512-{hashlib.sha512((name + after['Id']).encode()).hexdigest()[:64]}"
        now = time.time()
        return self._store.find(image_id) or Image(
            id=image_id,
            source=f"docker://{name}",
            podman_id=after["Id"],
            manifest=manifest.from_docker(name, after.get("Config") or {}),
            size=after["Size"],
            imported=now,
            last_used=now,
            shared=before is not None and before["Id"] == after["Id"],
        )

    @contextmanager
    def _pull_flags(self, name: str) -> Iterator[tuple[str, ...]]:
        flags = ("--tls-verify=false",) if self.settings.insecure & {"tls", "http"} else ()
        registry = name.partition("/")[0]
        header = credentials.authorization(self.settings, "dockerAuth", registry)
        if not header:
            yield flags
            return
        with tempfile.NamedTemporaryFile("w", suffix=".json") as file:
            json.dump({"auths": {registry: {"auth": header.split()[1]}}}, file)
            file.flush()
            yield (*flags, f"--authfile={file.name}")

    def _aci(self, location: str, signature: str) -> Image:
        from services.containers.rkt import aci, keystore
        from services.containers.trust import download

        source = shown_location(location)
        recorded = recorded_source(location)
        verifies = "image" not in self.settings.insecure
        if not verifies:
            admission.admit_archive()
        with _work_directory() as work:
            # Work on a copy, so that the file cannot change between verification and use.
            archive = work / "image.aci"
            with archive.open("wb") as file:
                options = self._download_options(without_login(location))
                file.writelines(download.chunks(location, **options))
            aci_manifest = aci.read_manifest(archive, source)
            if verifies:
                signature = signature or _signature_location(location)
                try:
                    data = download.small_file(signature, **self._download_options(signature))
                except StrakeError as error:
                    hint = f"give the signature with --signature, or add {_SKIP}"
                    raise StrakeError(error.message, hint) from None
                keystore.verify(self.settings, archive, aci_manifest["name"], data, source)
            image_id = aci.image_id(archive, source)
            known = self._store.find(image_id)
            if known and engine.succeeds("image", "exists", known.podman_id):
                return replace(known, source=recorded, signed=known.signed or verifies)
            aci.write_layer(
                archive, work / "layer.tar", source, aci_manifest.get("pathWhitelist") or []
            )
            size = (work / "layer.tar").stat().st_size
            now = time.time()
            podman_id = _import(work / "layer.tar", image_id, source)
        return Image(
            image_id,
            recorded,
            podman_id,
            aci_manifest,
            size,
            imported=now,
            last_used=now,
            signed=verifies,
        )

    def _download_options(self, source: str) -> dict[str, Any]:
        is_https = source.startswith("https://")
        may_send_login = is_https or (
            source.startswith("http://") and "http" in self.settings.insecure
        )
        host = urlsplit(source).netloc if may_send_login else ""
        header = credentials.authorization(self.settings, "auth", host) if host else ""
        headers = {"Authorization": header} if header else {}
        return {"verify_tls": "tls" not in self.settings.insecure, "headers": headers}


def _require_trusted_key(name: str) -> None:
    if not admission.requires_signature(name):
        raise StrakeError(
            f"the signature of {name} cannot be verified: no key is trusted for it",
            f"add {_SKIP}, or trust its signer",
            command=f"gear trust --prefix {names.repository(name)} KEY",
        )


def _is_path(reference: str) -> bool:
    if reference.startswith(("/", "file://")) or os.path.isfile(reference):
        return True
    return ":" not in reference and ("./" in reference or reference.endswith(".aci"))


def _signature_location(source: str) -> str:
    path, mark, query = source.partition("?") if "://" in source else (source, "", "")
    return f"{path}.asc{mark}{query}"


@contextmanager
def _work_directory() -> Iterator[Path]:
    """Yield a private directory on disk. /tmp is often in memory, and an image can be large."""
    parent = os.environ.get("TMPDIR") or "/var/tmp"
    with tempfile.TemporaryDirectory(prefix="rkt-", dir=parent) as work:
        yield Path(work)


def _import(layer: Path, image_id: str, source: str) -> str:
    """Import a layer that has passed rkt's checks, whatever podman's policy says of archives."""
    policy = layer.with_name("policy.json")
    policy.write_text(json.dumps({"default": [image_policy.ACCEPT]}))
    print(f"image: using image from {source}", file=sys.stderr)
    output = engine.output(
        "import",
        "--quiet",
        f"--signature-policy={policy}",
        f"--message={image_id}",
        str(layer),
        f"localhost/aci:{image_id[:_TAG_LENGTH]}",
        failure=f"cannot import {source}",
    )
    return output.split()[-1].removeprefix("sha256:")


def _inspect(name: str) -> dict[str, Any] | None:
    try:
        details: dict[str, Any] = json.loads(engine.output("image", "inspect", name, failure=""))[0]
    except StrakeError:
        return None
    return details
