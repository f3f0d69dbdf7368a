"""Where podman looks for signatures (containers-registries.d(5)).

podman refuses every pull if two files define the same scope, so gear's file never repeats a scope
of another file. A setting that a scope lacks is inherited from the scopes that contain it.
A *scope* is a prefix of image names, and a *lookaside* is the URL of its GPG signatures.
"""

from __future__ import annotations

from collections.abc import Iterable, Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import yaml

from services.containers.api.errors import Conflict
from services.containers.trust import names
from services.lib.errors import StrakeError
from services.lib.text import textfile

DIRECTORY = "etc/containers/registries.d"
OUR_FILE = "gear.yaml"

_DEFAULT = "default-docker"
_ATTACHMENTS = "use-sigstore-attachments"
_HEADER = "# Written by `gear trust`. Put your own settings into another file in this directory.\n"


@dataclass(frozen=True, slots=True)
class Section:
    file: Path
    settings: Mapping[str, Any]

    @property
    def lookaside(self) -> str:
        return str(self.settings.get("lookaside") or self.settings.get("sigstore") or "")


Sections = dict[str, Section]
"""By scope. The default section has the scope `default-docker`."""


def read(root: Path) -> Sections:
    sections: Sections = {}
    # gear's file comes first, so that another file replaces a scope that both define.
    for path in sorted((root / DIRECTORY).glob("*.yaml"), key=lambda path: path.name != OUR_FILE):
        try:
            document = yaml.safe_load(textfile.read(path)) or {}
            by_scope = dict(document.get("docker") or {})
            if document.get(_DEFAULT) is not None:
                by_scope[_DEFAULT] = document[_DEFAULT]
            sections |= {
                scope: Section(path, dict(value or {})) for scope, value in by_scope.items()
            }
        except (yaml.YAMLError, AttributeError, TypeError, ValueError):
            raise StrakeError(f"{path} is not valid", "see containers-registries.d(5)") from None
    return sections


def lookaside(sections: Sections, prefix: str) -> str:
    """Return the URL of the GPG signatures for a prefix, if one is configured."""
    found = (sections[scope].lookaside for scope in _lookup_order(prefix) if scope in sections)
    return next(filter(None, found), "")


def render(sections: Sections, sigstore: Iterable[str], gpg: Mapping[str, str]) -> str:
    """Return gear's file, or nothing if none is needed.

    Args:
        sigstore: the prefixes whose signatures are attachments in the registry.
        gpg: the prefixes with GPG keys, each with its new lookaside URL, or empty to keep it.
    """
    others = {
        scope: section for scope, section in sections.items() if section.file.name != OUR_FILE
    }
    ours: dict[str, dict[str, Any]] = {}
    for prefix, url in gpg.items():
        if own_url := _own_lookaside(sections, prefix, url):
            ours[prefix] = {"lookaside": own_url}
    for prefix in sigstore:
        if scope := _scope_for_attachments(others, prefix):
            ours.setdefault(scope, {})[_ATTACHMENTS] = True
    document = {_DEFAULT: ours.pop(_DEFAULT, None), "docker": ours}
    document = {name: value for name, value in document.items() if value}
    return _HEADER + yaml.safe_dump(document) if document else ""


def _own_lookaside(sections: Sections, prefix: str, url: str) -> str:
    """Return the URL that gear's file sets for a prefix, if any. Raises Conflict."""
    section = sections.get(prefix)
    if section is None:
        return url
    if section.file.name == OUR_FILE:
        return url or section.lookaside
    if url and url != section.lookaside:
        raise _defined_elsewhere(prefix, section, f"lookaside: {url}")
    return ""


def _scope_for_attachments(others: Sections, prefix: str) -> str | None:
    """Return the scope in which gear can enable attachments for a prefix, or None if they are on.

    That is the nearest scope that no other file defines. Raises Conflict if another file turns
    attachments off in a nearer scope, or if other files define all scopes.
    """
    for scope in _lookup_order(prefix):
        if scope not in others:
            return scope
        if (enabled := others[scope].settings.get(_ATTACHMENTS)) is not None:
            if enabled:
                return None
            break
    raise _defined_elsewhere(scope, others[scope], f"{_ATTACHMENTS}: true")


def _lookup_order(prefix: str) -> list[str]:
    return [*names.enclosing(prefix), _DEFAULT]


def _defined_elsewhere(scope: str, section: Section, setting: str) -> Conflict:
    return Conflict(f"{section.file} already has settings for {scope}", f"set `{setting}` there")
