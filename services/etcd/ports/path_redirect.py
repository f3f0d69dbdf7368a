"""Redirects paths that contain `//`, `.` or `..` to their canonical form, like Go's ServeMux."""

from __future__ import annotations

import posixpath
from urllib.parse import quote

from services.etcd.rpc.gateway import PREFIXES
from services.lib.transport.http import HttpHandler, HttpRequest, HttpResponse, Reply

_SAFE = "/:@$&+,;=~-._"
"""The punctuation that Go does not percent-encode in a path."""
_ENTITIES = str.maketrans({"&": "&amp;", "<": "&lt;", ">": "&gt;", '"': "&#34;", "'": "&#39;"})
_NOT_ASCII = {code: f"%{code:02x}" for code in range(0x80, 0x100)}
_HTML = ("content-type", "text/html; charset=utf-8")


def clean_path(path: str) -> str:
    """Remove empty, `.` and `..` segments from a path, preserving a trailing slash."""
    rooted = posixpath.normpath("/" + path.lstrip("/"))
    return rooted + "/" if path.endswith("/") and rooted != "/" else rooted


def redirecting(handler: HttpHandler, gateway: bool) -> HttpHandler:
    """Wrap `handler` so that non-canonical paths get a 301 redirect.

    `gateway` is whether `handler` also serves the JSON gateway, so that `/v3` redirects to `/v3/`.
    """
    roots = {PREFIXES[0].rstrip("/")} if gateway else set[str]()

    def handle(request: HttpRequest) -> Reply:
        path = request.path
        if "//" not in path and "/." not in path and path not in roots:
            return handler(request)
        canonical = clean_path(path)
        if canonical in roots:
            canonical += "/"
        if canonical == path or request.method == "CONNECT":  # ServeMux exempts CONNECT too.
            return handler(request)
        return _redirect(request, canonical)

    return handle


def _redirect(request: HttpRequest, path: str) -> HttpResponse:
    url = quote(path, _SAFE, errors="surrogateescape")
    if request.query:
        url += f"?{request.query}"
    location = ("location", url.translate(_NOT_ASCII))
    if request.method not in ("GET", "HEAD"):
        return HttpResponse(301, (location,))
    body = f'<a href="{url.translate(_ENTITIES)}">Moved Permanently</a>.\n\n'
    return HttpResponse(301, (_HTML, location), body.encode("latin-1"))
