"""The API's Google API Discovery document, from which client libraries are generated."""

from __future__ import annotations

from collections.abc import Iterable
from typing import Any

from services.fleet.api.routes import Route

Json = dict[str, Any]

_STRING = {"type": "string"}
_STATES = {"type": "string", "enum": ["inactive", "loaded", "launched"]}
_FIELDS: dict[str, Json] = {
    "Machine": {
        "id": _STRING,
        "primaryIP": _STRING,
        "metadata": {"type": "object", "properties": {}, "additionalProperties": _STRING},
    },
    "UnitOption": {"section": _STRING, "name": _STRING, "value": _STRING},
    "Unit": {
        "name": _STRING,
        "options": {"type": "array", "items": {"$ref": "UnitOption"}},
        "desiredState": _STATES,
        "currentState": _STATES,
        "machineID": {"type": "string", "required": True},
    },
    "UnitState": {
        "name": _STRING,
        "hash": _STRING,
        "machineID": _STRING,
        "systemdLoadState": _STRING,
        "systemdActiveState": _STRING,
        "systemdSubState": _STRING,
    },
}
_PAGES = {"Machine": "machines", "Unit": "units", "UnitState": "states"}
"""Maps each listable schema to the field of its page object that contains the items."""


def document(routes: Iterable[Route]) -> Json:
    """Return the discovery document. Clients replace `$ENDPOINT` with their endpoint URL.

    `resources` describes the API of fleet 1.0, and `routes` lists all that this server has.
    """
    return {
        "kind": "discovery#restDescription",
        "discoveryVersion": "v1",
        "id": "fleet:v1",
        "name": "schema",
        "version": "v1",
        "title": "fleet API",
        "description": "",
        "protocol": "rest",
        "icons": {},
        "labels": [],
        "baseUrl": "$ENDPOINT/fleet/v1/",
        "basePath": "/fleet/v1/",
        "rootUrl": "$ENDPOINT/",
        "servicePath": "fleet/v1/",
        "batchPath": "batch",
        "parameters": {},
        "auth": {},
        "schemas": _schemas(),
        "resources": {
            "Machines": _methods(_list("Machine", "machines")),
            "Units": _methods(
                _list("Unit", "units"),
                _item("Unit", "Get", "GET", "units", response={"$ref": "Unit"}),
                _item("Unit", "Delete", "DELETE", "units"),
                _item("Unit", "Set", "PUT", "units", request={"$ref": "Unit"}),
            ),
            "UnitState": _methods(
                _list("UnitState", "state", "unitName", "machineID"),
                _item("UnitState", "Get", "GET", "state", response={"$ref": "UnitState"}),
            ),
        },
        "routes": [
            {"httpMethod": route.method, "path": route.path, "role": route.role.name.lower()}
            | ({"machines": True} if route.machines else {})
            for route in routes
            if not route.path.startswith("/")  # Such a path is outside of `basePath`.
        ],
    }


def _schemas() -> Json:
    schemas = {
        name: {"id": name, "type": "object", "properties": fields}
        for name, fields in _FIELDS.items()
    }
    for name, rows in _PAGES.items():
        fields = {rows: {"type": "array", "items": {"$ref": name}}, "nextPageToken": _STRING}
        schemas[f"{name}Page"] = {"id": f"{name}Page", "type": "object", "properties": fields}
    return schemas


def _methods(*methods: Json) -> Json:
    return {"methods": {method["id"].rpartition(".")[2]: method for method in methods}}


def _list(kind: str, path: str, *filters: str) -> Json:
    return {
        "id": f"fleet.{kind}.List",
        "description": f"Retrieve a page of {kind} objects.",
        "httpMethod": "GET",
        "path": path,
        "parameters": {
            name: {"type": "string", "location": "query"} for name in ("nextPageToken", *filters)
        },
        "response": {"$ref": f"{kind}Page"},
    }


def _item(kind: str, name: str, method: str, path: str, **bodies: Json) -> Json:
    return {
        "id": f"fleet.{kind}.{name}",
        "description": f"{name} a {kind} object.",
        "httpMethod": method,
        "path": f"{path}/{{unitName}}",
        "parameters": {"unitName": {"type": "string", "location": "path", "required": True}},
        "parameterOrder": ["unitName"],
        **bodies,
    }
