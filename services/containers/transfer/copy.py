"""Stream an image or a volume from one host's API into another's."""

from __future__ import annotations

import time
from collections.abc import Iterator, Mapping
from contextlib import closing
from typing import Any

from services.containers.api.errors import Invalid, NotFound
from services.containers.api.messages import Progress, Stream
from services.containers.client import Client, Host
from services.lib.text.sizes import megabytes

_REPORT_EVERY_S = 5


def copy_image(
    client: Client, source: Host, target: Host, image: str, progress: Progress | None = None
) -> dict[str, Any]:
    """Give the target the source's image, under the same name and with the same ID.

    Returns `{"Name", "Id", "Copied"}`. Nothing is copied if the target has that image already.
    """
    original = client.request(source, "GET", "/image", query={"name": image}).data
    wanted = {"Name": original["Name"], "Id": original["Id"]}
    try:
        present = client.request(target, "GET", "/image", query={"name": original["Name"]}).data
    except NotFound:
        present = {}
    if wanted.items() <= present.items():
        return wanted | {"Copied": False}
    query = {"name": original["Name"], "id": original["Id"]}
    _relay(client, source, target, "/image/archive", {"name": original["Id"]}, query, progress)
    return wanted | {"Copied": True}


def copy_volume(
    client: Client,
    source: Host,
    target: Host,
    volume: str,
    replace: bool = False,
    live: bool = False,
    progress: Progress | None = None,
) -> dict[str, Any]:
    """Give the target a volume with the same name, labels and files as the source's.

    Args:
        replace: whether to replace a volume on the target that has files.
        live: whether a container that uses the source's volume may be running.
    """
    if source == target:
        raise Invalid(f"the source and the target are both {source}")
    labels = client.request(source, "GET", f"/volume/{volume}").data["Labels"]
    query = {"replace": str(int(replace))} | {f"label.{key}": labels[key] for key in labels}
    path = f"/volume/{volume}/archive"
    _relay(client, source, target, path, {"live": str(int(live))}, query, progress)
    return {"Name": volume, "Copied": True}


def _relay(
    client: Client,
    source: Host,
    target: Host,
    path: str,
    source_query: Mapping[str, str],
    target_query: Mapping[str, str],
    progress: Progress | None,
) -> None:
    archive = client.request(source, "GET", path, query=source_query).stream
    assert archive
    with closing(archive):
        upload = _reported(archive, progress) if progress else archive
        client.request(target, "PUT", path, query=target_query, upload=upload)


def _reported(archive: Stream, progress: Progress) -> Iterator[bytes]:
    sent_bytes = 0
    reported_at = time.monotonic()
    for chunk in archive:
        yield chunk
        sent_bytes += len(chunk)
        if time.monotonic() - reported_at >= _REPORT_EVERY_S:
            reported_at = time.monotonic()
            progress(f"{megabytes(sent_bytes, '.0f')} sent")
