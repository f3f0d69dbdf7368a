"""Merges a child config into its parent, as in "Config Merging" in Ignition's documentation.

The child's values win, field by field. List entries with the same key are merged. A file replaces a
directory or link with the same path. Lists of command-line options are concatenated.
"""

from __future__ import annotations

from collections.abc import Mapping
from typing import Any

from services.config.ignition import schema

Object = Mapping[str, Any]


def merge(parent: Object, child: Object, kind: str = "Config") -> dict[str, Any]:
    """Merge two objects of the schema type `kind`."""
    result: dict[str, Any] = {}
    for key, entry in schema.SPEC_3[kind].items():
        inner, is_list = schema.kind_of(entry)
        value: Any
        if is_list:
            value = _lists(parent, child, kind, key, inner)
        elif key in parent and key in child and inner in schema.SPEC_3:
            value = merge(parent[key], child[key], inner)
        else:
            value = child.get(key, parent.get(key))
        if value not in (None, []):
            result[key] = value
    return result


def _lists(parent: Object, child: Object, kind: str, key: str, inner: str) -> list[Any]:
    """Merge the list `key` of two objects of the type `kind`. Its items have the type `inner`.

    The parent's items keep their order, and the child's new items follow. Even an empty list of the
    child is not skipped if it has siblings, because their items can displace the parent's.
    """
    parent_items = parent.get(key, [])
    child_items = child.get(key, [])
    changes_nothing = not child_items and kind not in schema.SHARED_KEYS
    if (kind, key) in schema.APPENDED or changes_nothing:
        return [*parent_items, *child_items]
    names = [schema.key_of(inner, item) for item in parent_items]
    child_by_name = {schema.key_of(inner, item): item for item in child_items}
    elsewhere = _names_in_siblings(child, kind, key, inner)
    result = []
    for name, item in zip(names, parent_items, strict=True):
        if name in child_by_name:
            if inner == "Header" and "value" not in child_by_name[name]:
                continue  # a child removes a header by omitting its value
            both = (
                merge(item, child_by_name[name], inner)
                if inner in schema.SPEC_3
                else child_by_name[name]
            )
            result.append(both)
        elif name not in elsewhere:
            result.append(item)
    known = set(names)
    return result + [item for name, item in child_by_name.items() if name not in known]


def _names_in_siblings(child: Object, kind: str, key: str, inner: str) -> set[Any]:
    # Some lists share their names: a child's link replaces the parent's file of the same path.
    shared = schema.SHARED_KEYS.get(kind, ())
    siblings = [other for other in shared if other != key] if key in shared else []
    return {schema.key_of(inner, item) for other in siblings for item in child.get(other, [])}


def fold(items: list[Any], kind: str) -> list[Any]:
    """Merge list entries that have the same key, treating later entries as children."""
    result: dict[Any, Any] = {}
    for item in items:
        name = schema.key_of(kind, item)
        result[name] = merge(result[name], item, kind) if name in result else item
    return list(result.values())
