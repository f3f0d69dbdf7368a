"""The route table of the REST API of gear, the container service.

A handler's module is imported when its route is first used.
"""

from __future__ import annotations

from collections.abc import Callable, Sequence
from dataclasses import dataclass, replace
from importlib import import_module
from urllib.parse import unquote

from services.containers.api.errors import ApiError, NotFound, with_status
from services.containers.api.messages import Request, Response

MAX_JSON_BYTES = 1 << 20
MAX_DEPLOYMENT_BYTES = 16 << 20
"""For the requests that hold two versions of a container or of a whole deployment."""


@dataclass(frozen=True, slots=True)
class Route:
    """A method and a path pattern, and the function that handles such requests."""

    method: str
    path: str
    """`{name}` matches one segment, and a final `{name...}` matches the rest."""
    module: str
    """The handler's module. It is written in full, so that the build finds it and ships it."""
    function: str
    upload: bool = False
    """Whether the body is a stream of any size, in `Request.upload`."""
    max_bytes: int = MAX_JSON_BYTES

    def match(self, path: str) -> dict[str, str] | None:
        """Return the placeholders' values, or None if the path belongs to another route."""
        patterns = self.path.split("/")
        # For a final `{name...}`, the last segment keeps its slashes.
        max_splits = len(patterns) - 1 if self.path.endswith("...}") else -1
        segments = path.split("/", max_splits)
        if len(segments) != len(patterns):
            return None
        params = {}
        for pattern, segment in zip(patterns, segments, strict=True):
            if pattern.startswith("{") and segment:
                params[pattern.strip("{.}")] = unquote(segment)
            elif pattern != segment:
                return None
        return params

    def load(self) -> Callable[[Request], Response]:
        handler: Callable[[Request], Response] = getattr(import_module(self.module), self.function)
        return handler


_CHANGES = "services.containers.lifecycle.routes"
_REPOSITORIES = "services.containers.repositories.routes"
_LINKS = "services.containers.lifecycle.link_routes"
_DEPLOYMENTS = "services.containers.deploy.routes"
_VOLUMES = "services.containers.transfer.volumes"
_REPORTS = "services.containers.lifecycle.report_routes"

ROUTES: Sequence[Route] = (
    # Containers and environments
    Route("PUT", "/container/{id}", _CHANGES, "install", max_bytes=MAX_DEPLOYMENT_BYTES),
    Route("DELETE", "/container/{id}", _CHANGES, "delete"),
    Route("PUT", "/container/{id}/started", _CHANGES, "start"),
    Route("PUT", "/container/{id}/stopped", _CHANGES, "stop"),
    Route("POST", "/container/{id}/restart", _CHANGES, "restart"),
    Route("POST", "/container/{id}/rollback", _CHANGES, "roll_back"),
    Route("POST", "/container/{id}/update", _CHANGES, "update"),
    Route("POST", "/container/{id}/run", _CHANGES, "run", max_bytes=MAX_DEPLOYMENT_BYTES),
    Route("POST", "/containers/restart", _CHANGES, "restart_together"),
    Route("DELETE", "/containers", _CHANGES, "purge"),
    Route("PUT", "/environment/{id}", _CHANGES, "set_environment"),
    Route("PATCH", "/environment/{id}", _CHANGES, "set_environment"),
    Route("GET", "/container/{id}", _REPORTS, "container"),
    Route("GET", "/container/{id}/status", _REPORTS, "container_status"),
    Route("GET", "/container/{id}/ports", _REPORTS, "ports"),
    Route("GET", "/container/{id}/log", _REPORTS, "log"),
    Route("GET", "/containers", _REPORTS, "list_containers"),
    Route("GET", "/environment/{id}", _REPORTS, "get_environment"),
    Route("POST", "/clean", _REPORTS, "clean"),
    #
    # Links and deployments
    Route("POST", "/containers/links", _LINKS, "set_links"),
    Route("GET", "/container/{id}/links", _LINKS, "get_links"),
    Route("GET", "/deployments", _DEPLOYMENTS, "survey"),
    Route("POST", "/deployments/inspect", _DEPLOYMENTS, "inspect"),
    Route("POST", "/deployments/check", _DEPLOYMENTS, "check", max_bytes=MAX_DEPLOYMENT_BYTES),
    Route("POST", "/deployments/prepare", _DEPLOYMENTS, "prepare", max_bytes=MAX_DEPLOYMENT_BYTES),
    Route("POST", "/deployments/remove-paths", _DEPLOYMENTS, "remove_paths"),
    Route("POST", "/deployments/pull", _DEPLOYMENTS, "pull"),
    Route("POST", "/deployments/verify", "services.containers.deploy.verify_route", "verify"),
    Route("PUT", "/deployment/{name}", _DEPLOYMENTS, "save", max_bytes=MAX_DEPLOYMENT_BYTES),
    Route("DELETE", "/deployment/{name}", _DEPLOYMENTS, "forget"),
    Route("PUT", "/deployment/{name}/lease", _DEPLOYMENTS, "take_lease"),
    Route("DELETE", "/deployment/{name}/lease", _DEPLOYMENTS, "release_lease"),
    #
    # Builds, repositories and keys
    Route("POST", "/build-image", "services.containers.build.routes", "build_image"),
    Route("PUT", "/build-image/archive", "services.containers.build.upload", "build", upload=True),
    Route("GET", "/builds", "services.containers.build.routes", "list_builds"),
    Route("PUT", "/repository/{id}", _REPOSITORIES, "create"),
    Route("DELETE", "/repository/{id}", _REPOSITORIES, "delete"),
    Route("GET", "/repository/{id}/archive/{ref...}", _REPOSITORIES, "archive"),
    Route("GET", "/repositories", _REPOSITORIES, "list_repositories"),
    Route("PUT", "/keys", "services.containers.ssh.routes", "add_keys"),
    Route("POST", "/keys", "services.containers.ssh.routes", "add_keys"),
    Route("DELETE", "/keys", "services.containers.ssh.routes", "remove_keys"),
    Route("GET", "/keys", "services.containers.ssh.routes", "list_keys"),
    #
    # Image trust
    Route("GET", "/trust", "services.containers.trust.routes", "list_rules"),
    Route("PUT", "/trust", "services.containers.trust.routes", "add_rule"),
    Route("DELETE", "/trust", "services.containers.trust.routes", "remove_rule"),
    #
    # Images, volumes and one-off jobs
    Route("GET", "/images", "services.containers.transfer.images", "list_images"),
    Route("GET", "/image", "services.containers.transfer.images", "describe"),
    Route("GET", "/image/archive", "services.containers.transfer.images", "send"),
    Route("PUT", "/image/archive", "services.containers.transfer.images", "receive", upload=True),
    Route("GET", "/volume/{name}", _VOLUMES, "describe"),
    Route("DELETE", "/volume/{name}", _DEPLOYMENTS, "remove_volume"),
    Route("GET", "/volume/{name}/archive", _VOLUMES, "send"),
    Route("PUT", "/volume/{name}/archive", _VOLUMES, "receive", upload=True),
    Route("GET", "/directory", _VOLUMES, "describe_directory"),
    Route("GET", "/directory/archive", _VOLUMES, "send_directory"),
    Route("PUT", "/directory/archive", _VOLUMES, "receive_directory", upload=True),
    Route("POST", "/jobs", "services.containers.daemon.one_off", "run"),
    #
    # The server
    Route("GET", "/version", "services.containers.daemon.version", "get_version"),
    Route("PUT", "/tls", "services.containers.daemon.tls_routes", "enable"),
    Route("DELETE", "/tls", "services.containers.daemon.tls_routes", "disable"),
)


def find(method: str, path: str, routes: Sequence[Route] = ROUTES) -> tuple[Route, dict[str, str]]:
    """Return the route of a request and its parameters. Raises ApiError (404 or 405)."""
    matches = [(route, params) for route in routes if (params := route.match(path)) is not None]
    for route, params in matches:
        if route.method == method:
            return route, params
    if matches:
        allowed = " or ".join(route.method for route, _ in matches)
        raise with_status(405, f"{path} does not accept {method}", f"use {allowed}")
    raise NotFound(
        f"the API has no route {method} {path}", "check the path, or update gear on that host"
    )


def handle(request: Request, routes: Sequence[Route] = ROUTES) -> Response:
    """Run the request's handler in this thread."""
    route, params = find(request.method, request.path, routes)
    try:
        return route.load()(replace(request, params=params))
    except OSError as error:
        raise from_os_error(error) from error


def from_os_error(error: OSError) -> ApiError:
    """Describe a failure such as a full disk in one line."""
    where = f"{error.filename}: " if error.filename else ""
    return ApiError(f"{where}{error.strerror or error}")
