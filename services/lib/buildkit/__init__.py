"""A client of BuildKit, for buildkitd and for the BuildKit inside dockerd.

    with Client() as client:
        result = client.build(
            Dockerfile(Path("app")),
            outputs=[Output("oci", Path("app.tar"))],
            progress=PlainProgress(print),
        )

The parts, from top to bottom:

    client               runs a build
    plan                 turns the descriptions into a request
    specs, llb           describe what to build and where the result goes; graphs without a
                         Dockerfile
    connection           carries the request to the daemon
    failure, progress    explain an error; decode and print the events
    send, walk, receive  serve directories; select their files; store results
    credentials          serves secrets, SSH agents and logins
    content, layout      serve OCI layouts
    session              the gRPC server on which the daemon calls those services during a build
    modes                conversion between Unix file modes and Go's `fs.FileMode`, which BuildKit
                         sends
    errors               the errors of the BuildKit client
"""

from services.lib.buildkit import llb
from services.lib.buildkit.client import Client
from services.lib.buildkit.connection import Tls, find_daemon
from services.lib.buildkit.errors import (
    BuildError,
    BuildKitError,
    DaemonError,
    Location,
    MissingFeature,
)
from services.lib.buildkit.progress import Event, Log, Notice, PlainProgress, Step, Task
from services.lib.buildkit.specs import Cache, Dockerfile, Graph, OciLayout, Output, Result

__all__ = [
    "BuildError",
    "BuildKitError",
    "Cache",
    "Client",
    "DaemonError",
    "Dockerfile",
    "Event",
    "Graph",
    "Location",
    "Log",
    "MissingFeature",
    "Notice",
    "OciLayout",
    "Output",
    "PlainProgress",
    "Result",
    "Step",
    "Task",
    "Tls",
    "find_daemon",
    "llb",
]
