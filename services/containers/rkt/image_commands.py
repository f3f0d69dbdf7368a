"""`rkt fetch` and `rkt image`."""

from __future__ import annotations

import sys
import time
from collections.abc import Callable

from services.containers.rkt import engine, fetch, formats, options, pods
from services.containers.rkt.flags import Flags, Settings, duration
from services.containers.rkt.images import Image, Store
from services.containers.rkt.pod_commands import FAILED, output_format
from services.lib.cli.table import table_lines
from services.lib.errors import StrakeError
from services.lib.text.sizes import rkt_size

_FETCHED_ID_LENGTH = len("sha512-") + 32
_LISTED_ID_LENGTH = len("sha512-") + 12
_HEADERS = {
    "id": "ID",
    "name": "NAME",
    "size": "SIZE",
    "importtime": "IMPORT TIME",
    "lastused": "LAST USED",
}


def fetch_images(flags: Flags, settings: Settings) -> None:
    fetcher = fetch.Fetcher(settings, fetch.pull_policy(flags, "update"))
    _, apps = options.by_image(flags)
    for app in apps:
        image = fetcher.get(app.image, app.flags.last("signature"))
        print(image.id if flags.switch("full") else image.id[:_FETCHED_ID_LENGTH], flush=True)


def list_images(flags: Flags, settings: Settings) -> None:
    images = Store(settings.data).all()
    if style := output_format(flags):
        # An empty list is printed as `null`.
        print(formats.as_json([_as_json(image) for image in images] or None, style))
        return
    fields = flags.items("fields") or list(_HEADERS)
    if unknown := set(fields) - set(_HEADERS):
        raise StrakeError(f"unknown field {min(unknown)!r}", f"use {', '.join(_HEADERS)}")
    rows = [] if flags.switch("no-legend") else [_HEADERS]
    rows += [_cells(image, flags.switch("full")) for image in images]
    for line in table_lines([[row[name] for name in fields] for row in rows], tabs=True):
        print(line)


def _cells(image: Image, full: bool) -> dict[str, str]:
    when: Callable[[float], str]
    when = formats.timestamp if full else lambda at: formats.ago(at, time.time())
    return {
        "id": image.id if full else image.id[:_LISTED_ID_LENGTH],
        "name": image.name,
        "size": str(image.size) if full else rkt_size(image.size),
        "importtime": when(image.imported),
        "lastused": when(image.last_used),
    }


def _as_json(image: Image) -> dict[str, object]:
    return {
        "id": image.id,
        "name": image.name,
        "import_time": int(image.imported * 1e9),
        "last_used_time": int(image.last_used * 1e9),
        "size": image.size,
    }


def _find(settings: Settings, reference: str) -> Image:
    if image := Store(settings.data).find(reference):
        return image
    raise StrakeError(f"the image {reference} is not in the store", command="rkt image list")


def cat_manifest(flags: Flags, settings: Settings) -> None:
    if len(flags.arguments) != 1:
        raise StrakeError("give one image's ID or name")
    is_pretty = flags.switch("pretty-print") if flags.all("pretty-print") else True
    style = "json-pretty" if is_pretty else "json"
    print(formats.as_json(_find(settings, flags.arguments[0]).manifest, style))


def _users(settings: Settings, image: Image) -> list[pods.Pod]:
    all_pods = pods.every(settings.data)
    return [pod for pod in all_pods if any(app["id"] == image.id for app in pod.apps.values())]


def _remove(settings: Settings, image: Image) -> None:
    """Forget an image, and remove it from podman's storage unless something else needs it."""
    if users := _users(settings, image):
        raise StrakeError(
            f'the pod "{users[0].uuid}" uses the image {image.name}',
            "remove the pod first",
            command=f"rkt rm {users[0].uuid[:8]}",
        )
    store = Store(settings.data)
    store.forget(image)
    if not image.shared and all(other.podman_id != image.podman_id for other in store.all()):
        # This fails, as it should, if the image has other names or containers by now.
        engine.succeeds("rmi", image.podman_id)
    print(f'successfully removed aci for image: "{image.id}"')


def remove_images(flags: Flags, settings: Settings) -> int:
    if not flags.arguments:
        raise StrakeError("must provide at least one image ID")
    result = 0
    for reference in flags.arguments:
        try:
            _remove(settings, _find(settings, reference))
        except StrakeError as error:
            print(error.render(), file=sys.stderr)
            result = FAILED
    return result


def collect_images(flags: Flags, settings: Settings) -> None:
    grace = duration("grace-period", flags.last("grace-period", "24h"))
    for image in Store(settings.data).all():
        if time.time() - image.last_used >= grace and not _users(settings, image):
            _remove(settings, image)
