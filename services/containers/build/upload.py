"""PUT /build-image/archive: build a Containerfile from a directory that the client sends."""

from __future__ import annotations

from pathlib import Path

from services.containers.api.messages import Request, Response
from services.containers.api.programs import feed
from services.containers.build import builder
from services.containers.build.spec import Spec
from services.containers.build.steps import Steps
from services.containers.transfer import checksum


def build(request: Request) -> Response:
    """Build an image from uploaded source.

    The body is a tar archive with a checksum. The query has the settings, and `arg.NAME`.
    """
    query = request.query
    spec = Spec(
        query.get("tag", ""),
        environment={
            key.removeprefix("arg."): query[key] for key in query if key.startswith("arg.")
        },
        containerfile=query.get("file", ""),
        target=query.get("target", ""),
    )

    def fetch(steps: Steps, target: Path) -> str:
        target.mkdir()
        options = ("--no-same-owner", "--same-permissions", f"--directory={target}")
        feed(["tar", "--extract", "--file=-", *options], checksum.verified(request.upload))
        return ""

    return Response(builder.build(spec, "upload", fetch, request.progress, request.id))
