"""The manual's page of REST routes, for `./strake docs generate`.

It covers the update server, gear (the container service) and fleet (the cluster scheduler).
A route's purpose is the first paragraph of its handler's docstring.
"""

import ast
import importlib
import inspect
import pkgutil
from collections.abc import Iterator
from operator import attrgetter
from pathlib import Path

from fastapi import FastAPI

from cli.reference.markdown import GenerateError, code, page, table
from services.containers.api.routes import ROUTES as GEAR_ROUTES
from services.update_server.api.app import MODULES as UPDATE_SERVER_MODULES

_FLEETD = ("services/fleet", "services/cluster")
"""The packages that give fleetd its routes."""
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
        table(("Route", "Purpose"), _gear()),
        "## fleet",
        "fleet runs systemd units across a cluster. A path without a leading slash is below"
        " `/fleet/v1/`, and `*` stands for one segment, such as a unit's name. So"
        " `GET units/*` covers `GET /fleet/v1/units/web.service`.",
        "The table gives the lowest role that may call each route. From lowest to highest, the"
        " roles are `viewer`, `operator` and `admin`. A route with `none` needs no role."
        " [The fleet reference](fleet.md) describes the requests.",
        table(("Route", "Role", "Purpose"), _fleet(root)),
    )


def _update_server() -> Iterator[tuple[str, str]]:
    app = FastAPI()
    for module in UPDATE_SERVER_MODULES:
        app.include_router(module.router)
    for path, methods in app.openapi()["paths"].items():
        for method, operation in methods.items():
            summary = operation.get("description", operation["summary"]).split("\n\n")[0]
            yield code(f"{method.upper()} {path}"), summary


def _purpose(route: str, docstring: str | None) -> str:
    if not docstring:
        raise GenerateError(f"{route} has no description", "give its handler a docstring")
    return docstring.split("\n\n")[0]


def _gear() -> Iterator[tuple[str, str]]:
    for route in GEAR_ROUTES:
        name = f"{route.method} {route.path}"
        yield code(name), _purpose(name, route.load().__doc__)


def _fleet(root: Path) -> list[tuple[str, str, str]]:
    """Read the routes from the source, because only a running fleetd constructs them."""
    rows: dict[tuple[str, str], tuple[str, str, str]] = {}
    for module, nodes in _modules_with_routes(root):
        for method, path, role, handler in _routes_in(module, nodes):
            name = f"{ast.literal_eval(method)} {path}"
            rows[path, name] = (
                code(name),
                ast.unparse(role).removeprefix("Role.").lower(),
                _purpose(name, _docstring(handler, nodes)),
            )
    if not rows:
        raise GenerateError(f"there is no route in {' or '.join(_FLEETD)}")
    return [row for _, row in sorted(rows.items())]


def _modules_with_routes(root: Path) -> Iterator[tuple[str, list[ast.AST]]]:
    """Yield the name and all syntax nodes of each module that may define routes of fleetd."""
    files = (file for package in _FLEETD for file in sorted((root / package).rglob("*.py")))
    for file in files:
        text = file.read_text("utf-8")
        # Skip tests, and the modules without roles, in which `Route` may be a network route.
        if "Role." not in text or file.name.endswith(("_test.py", "testkit.py", "conftest.py")):
            continue
        if file == root / "services/cluster/daemon/worker.py":
            continue  # It only replaces some of a member's routes.
        module = ".".join(file.relative_to(root).with_suffix("").parts)
        yield module, list(ast.walk(ast.parse(text)))


def _docstring(handler: ast.expr, nodes: list[ast.AST]) -> str | None:
    """Return the docstring of a handler, or None if it has none or cannot be found.

    `nodes` are all syntax nodes of the module that names the handler. Its functions, assignments
    and imports are collected first, and the handler's expression is then followed through them.
    """
    functions: dict[str, str | None] = {}
    values: dict[str, ast.expr] = {}
    imports: dict[str, str] = {}
    for node in nodes:
        match node:
            case ast.FunctionDef() | ast.AsyncFunctionDef():
                functions[node.name] = ast.get_docstring(node)
            case ast.Assign([ast.Tuple(targets)], ast.Tuple(items)):
                values.update(zip(map(ast.unparse, targets), items, strict=False))
            case ast.Assign([ast.Name(name)], value):
                values[name] = value
            case ast.ImportFrom(package, aliases):
                imports |= {
                    alias.asname or alias.name: f"{package}.{alias.name}" for alias in aliases
                }
    match handler:
        case ast.Call(ast.Name("partial"), [function, *_]):
            return _docstring(function, nodes)
        case ast.Name(name) if name in values:
            return _docstring(values[name], nodes)
        case ast.Name(name) | ast.Attribute(ast.Name("self"), name):
            return functions.get(name)
        case ast.Attribute(ast.Name(owner), name):
            # The owner is an imported module, or a variable with an instance of an imported class.
            assigned = values.get(owner)
            source = ast.unparse(assigned.func) if isinstance(assigned, ast.Call) else owner
            first, *rest = source.split(".")
            if first in imports:
                return inspect.getdoc(pkgutil.resolve_name(".".join((imports[first], *rest, name))))
    return None


def _routes_in(
    module: str, nodes: list[ast.AST]
) -> Iterator[tuple[ast.expr, str, ast.expr, ast.expr]]:
    """Yield the method, path, role and handler of each `Route(...)`. Raises GenerateError.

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
            case [method, ast.Constant(str(path)), role, handler]:
                yield method, path, role, handler
            case [method, ast.Attribute() as constant, role, handler]:
                read = attrgetter(ast.unparse(constant))
                yield method, read(importlib.import_module(module)), role, handler
            case [method, ast.Name(variable), role, handler] if variable in loops:
                for path in ast.literal_eval(loops[variable]):
                    yield method, path, role, handler
            case [_, ast.JoinedStr([ast.Constant(str(prefix)), _]), _, _] if rows := _rows(nodes):
                for method, suffix, role, handler in rows:
                    yield method, prefix + ast.literal_eval(suffix), role, handler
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
