"""A development web server that serves a release repository and shows whether it verifies.

Clients still verify everything themselves, as they do with any static web server.

The parts, from top to bottom:

    server  the HTTP server
    files   static files, with ranges, ETags, content types and cache lifetimes
    live    renders the pages of `release.publishing.site` with the verification results
    watch   verifies the repository in the background after each publication

`testkit` runs a server in tests.
"""

from release.publishing.serve.live import PageSettings
from release.publishing.serve.server import Server

__all__ = ["PageSettings", "Server"]
