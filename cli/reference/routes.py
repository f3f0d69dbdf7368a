"""The manual's page of REST routes, for `./strake docs generate`.

It covers the update server, gear (the container service) and fleet (the cluster scheduler).
"""

from __future__ import annotations

import ast
import importlib
from collections.abc import Iterator
from operator import attrgetter
from pathlib import Path

from fastapi import FastAPI

from cli.reference.markdown import GenerateError, code, page, table
from services.containers.api.routes import ROUTES as GEAR_ROUTES
from services.update_server.api.app import MODULES as UPDATE_SERVER_MODULES

_FLEET = Path("services/fleet")
_INTRODUCTION = """\
This page lists the routes of three HTTP APIs. For example, this request uses the route
`POST /api/v1/apps/{app_id}/groups/{group_id}/pause` of an update server. It pauses the group
`alpha` of the application `os`, so that its machines install no further update:

```sh
curl -X POST -H "Authorization: Bearer $UPDATECTL_KEY" \\
  http://127.0.0.1:8000/api/v1/apps/os/groups/alpha/pause
```"""


def routes(root: Path) -> str:
    """Return the page. Raises GenerateError."""
    return page(
        "REST routes",
        _INTRODUCTION,
        "## The update server",
        "[The update server's API](update-server-api.md) explains tokens, roles and errors.",
        table(("Route", "Purpose"), _update_server()),
        "## gear",
        "gear runs containers as systemd services on one host. In a path, `{id}` is the name of a"
        " container, a set of environment variables or a Git repository."
        " [gear's API](gear-api.md) describes the requests and responses.",
        table(("Path", "Methods"), _gear()),
        "## fleet",
        "fleet runs systemd units across a cluster. A path without a leading slash is below"
        " `/fleet/v1/`, and `*` stands for one segment, such as a unit's name. So"
        " `GET units/*` covers `GET /fleet/v1/units/web.service`.",
        "The table gives the lowest role that may call each route. From lowest to highest, the"
        " roles are `viewer`, `operator` and `admin`. A route with `none` needs no role."
        " [The fleet reference](fleet.md) describes the requests.",
        table(("Route", "Role"), _fleet(root)),
    )


def _update_server() -> Iterator[tuple[str, str]]:
    app = FastAPI()
    for module in UPDATE_SERVER_MODULES:
        app.include_router(module.router)
    for path, methods in app.openapi()["paths"].items():
        for method, operation in methods.items():
            summary = operation.get("description", operation["summary"]).split("\n\n")[0]
            yield code(f"{method.upper()} {path}"), summary


def _gear() -> Iterator[tuple[str, str]]:
    for path in dict.fromkeys(route.path for route in GEAR_ROUTES):
        yield code(path), ", ".join(route.method for route in GEAR_ROUTES if route.path == path)


def _fleet(root: Path) -> list[tuple[str, str]]:
    """Read the routes from the source, because only a running fleetd constructs them."""
    found: dict[tuple[str, str], str] = {}
    for file in sorted((root / _FLEET).rglob("*.py")):
        text = file.read_text("utf-8")
        # Skip tests, and the modules without roles, in which `Route` may be a network route.
        if "Role." not in text or file.name.endswith(("_test.py", "testkit.py", "conftest.py")):
            continue
        nodes = list(ast.walk(ast.parse(text)))
        module = ".".join(file.relative_to(root).with_suffix("").parts)
        for method, path, role in _routes_in(module, nodes):
            found[path, ast.literal_eval(method)] = ast.unparse(role).removeprefix("Role.").lower()
    if not found:
        raise GenerateError(f"there is no route in {_FLEET}")
    return [(code(f"{method} {path}"), role) for (path, method), role in sorted(found.items())]


def _routes_in(module: str, nodes: list[ast.AST]) -> Iterator[tuple[ast.expr, str, ast.expr]]:
    """Yield the method, path and role of each `Route(...)`. Raises GenerateError.

    `nodes` are all syntax nodes of `module`. The cases below are these four ways to write a path:

        Route("GET", "machines", …)                   a literal
        Route("POST", notices.PATH, …)                a constant, read by importing `module`
        Route("GET", path, …) for path in ("a", "b")  a comprehension over literals
        Route(method, f"cluster/{path}", role, …)     a prefix before each path that `_rows` finds
    """
    loops = {
        ast.unparse(node.target): node.iter for node in nodes if isinstance(node, ast.comprehension)
    }
    for node in nodes:
        if not isinstance(node, ast.Call) or ast.unparse(node.func) != "Route":
            continue
        match node.args:
            case [method, ast.Constant(str(path)), role, _]:
                yield method, path, role
            case [method, ast.Attribute() as constant, role, _]:
                read = attrgetter(ast.unparse(constant))
                yield method, read(importlib.import_module(module)), role
            case [method, ast.Name(variable), role, _] if variable in loops:
                for path in ast.literal_eval(loops[variable]):
                    yield method, path, role
            case [_, ast.JoinedStr([ast.Constant(str(prefix)), _]), _, _] if rows := _rows(nodes):
                for method, suffix, role, _ in rows:
                    yield method, prefix + ast.literal_eval(suffix), role
            case _:
                raise GenerateError(
                    f"{module}, line {node.lineno}: cannot read this route",
                    "write its method and path as literals",
                )


def _rows(nodes: list[ast.AST]) -> list[list[ast.expr]]:
    """Return the rows of a module's table of routes: (method, path, role, handler).

    Any tuple of four items whose third begins with `Role.` is taken to be such a row.
    """
    tuples = (node.elts for node in nodes if isinstance(node, ast.Tuple))
    return [row for row in tuples if len(row) == 4 and ast.unparse(row[2]).startswith("Role.")]
