"""The routes of the web interface. They serve no data, so they need no login."""

from __future__ import annotations

import hashlib
import html
from importlib import resources

from starlette.requests import Request
from starlette.responses import Response
from starlette.routing import Route

from services.lib.web import style_sheet
from services.update_server.web.brand import Brand

_POLICY = (
    "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self' data:; font-src data:;"
    " connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none';"
    " require-trusted-types-for 'script'"
)
_LOGO_POLICY = "default-src 'none'; style-src 'unsafe-inline'; sandbox"
"""An SVG file that is opened as a document could otherwise run scripts with the user's session."""
_TYPES = {"css": "text/css", "js": "text/javascript"}


def routes(brand: Brand) -> list[Route]:
    """Return the routes of `/` and of the files under `/ui/`."""
    static = resources.files("services.update_server.web") / "static"
    title = f"{brand.name} updates" if brand.name else "Update server"
    page = (static / "index.html").read_text("utf-8").replace("$title", html.escape(title))
    return [
        _route("/", page.encode(), "text/html"),
        _route("/ui/brand.css", style_sheet.stylesheet(brand.colour).encode(), "text/css"),
        _route("/ui/brand-rules.css", brand.rules.encode(), "text/css"),
        _route("/ui/logo", brand.logo, brand.logo_type, _LOGO_POLICY),
        *(
            _route(f"/ui/{file.name}", file.read_bytes(), media_type)
            for file in static.iterdir()
            if (media_type := _TYPES.get(file.name.rpartition(".")[2]))
        ),
    ]


def _route(path: str, body: bytes, media_type: str, policy: str = _POLICY) -> Route:
    tag = f'"{hashlib.sha256(body).hexdigest()[:32]}"'
    headers = {
        "Cache-Control": "no-cache",  # Browsers must not mix the modules of two server versions.
        "Content-Security-Policy": policy,
        "ETag": tag,
        "Referrer-Policy": "same-origin",
        "X-Content-Type-Options": "nosniff",
    }

    async def serve(request: Request) -> Response:
        if tag in request.headers.get("if-none-match", ""):
            return Response(status_code=304, headers=headers)
        return Response(body, media_type=media_type, headers=headers)

    return Route(path, serve, include_in_schema=False)
