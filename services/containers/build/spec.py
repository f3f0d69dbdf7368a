"""What to build, and how: geard's BuildImageRequest, without the source.

geard is the earlier container daemon whose API gear implements.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, field

from services.containers import urls
from services.containers.api.errors import Invalid
from services.containers.build.s2i import is_variable_name
from services.containers.build.steps import DEFAULT_TIMEOUT_S
from services.lib.text.redaction import shown_location

ENGINES = ("podman", "buildkit")

_COMPONENT = r"[a-z0-9]+(?:(?:\.|__?|-+)[a-z0-9]+)*"
_PATH_AND_TAG = re.compile(rf"{_COMPONENT}(?:/{_COMPONENT})*(?P<tag>:\w[\w.-]{{0,127}})?", re.ASCII)
_REGISTRY = re.compile(r"(localhost|[\w-]+(\.[\w-]+)+|[\w-]+(?=:))(:\d+)?/", re.ASCII)


def full_tag(tag: str) -> str:
    """Return the name under which podman stores a built image: localhost/app:latest for app."""
    match = _REGISTRY.match(tag)
    registry = match[0] if match else ""
    rest = tag.removeprefix(registry)
    if len(tag) > 255 or not (parts := _PATH_AND_TAG.fullmatch(rest)):
        hint = "write NAME or NAME:VERSION, with the name in lowercase"
        raise Invalid(f"{shown_location(tag)!r} is not a valid tag for an image", hint)
    return f"{registry or 'localhost/'}{rest}{'' if parts['tag'] else ':latest'}"


@dataclass(frozen=True, slots=True)
class Pusher:
    """Somebody who may push to one repository, and has no other rights on the host.

    Attributes:
        allowed_images: the images that the owner lets the repository use, even if others have them.
        other_images: the ID and the name of each image of gear's other containers.
    """

    repository: str
    allowed_images: tuple[str, ...] = ()
    other_images: tuple[tuple[str, str], ...] = ()

    @property
    def origin(self) -> str:
        return f"repo://{self.repository}"


@dataclass(frozen=True, slots=True)
class Spec:
    """The settings of a build. They are valid once the object exists.

    Attributes:
        builder: the builder image, or empty if the source must have a Containerfile.
        test: a shell command that replaces the `test` script.
        previous: the image that an incremental build starts from, if it is not `tag`.
        engine: one of `ENGINES`, or empty for BuildKit where it runs and podman elsewhere.
        containerfile: its path in the source, if it has neither of the usual names.
        target: the stage to build, if it is not the last.
        pusher: who has sent the source, unless it is an administrator.
    """

    tag: str
    builder: str = ""
    environment: Mapping[str, str] = field(default_factory=dict)
    scripts_url: str = ""
    test: str = ""
    clean: bool = False
    remove_previous: bool = False
    verbose: bool = False
    callback_url: str = ""
    timeout_s: int = DEFAULT_TIMEOUT_S
    previous: str = ""
    engine: str = ""
    containerfile: str = ""
    target: str = ""
    pusher: Pusher | None = None

    def __post_init__(self) -> None:
        full_tag(self.tag)  # This raises if the tag is invalid.
        if self.builder and not re.fullmatch(r"\w[\w.:@-]*(/\w[\w.:@-]*)*", self.builder, re.ASCII):
            raise Invalid(f"{shown_location(self.builder)!r} is not the name of an image")
        _check_variables(self.environment)
        if not (self.containerfile.isprintable() and re.fullmatch(r"[\w.-]*", self.target)):
            raise Invalid("the name of the Containerfile or of its stage is invalid")
        if "\0" in self.test:
            raise Invalid("the test command must be text")
        if self.scripts_url and not self.builder:
            raise Invalid("scripts need a builder image to run in", "name a builder")
        if self.callback_url and not urls.parse_http(self.callback_url):
            raise Invalid("the callback URL must start with http:// or https://")
        if self.engine not in ("", *ENGINES):
            raise Invalid(f"{self.engine!r} is not an engine", f"use {' or '.join(ENGINES)}")
        if not 0 < self.timeout_s < 1 << 31:
            raise Invalid("the timeout must be a positive number of seconds")


def _check_variables(environment: Mapping[str, str]) -> None:
    for name, value in environment.items():
        if not is_variable_name(name):
            raise Invalid(f"{name!r} is not a valid name for a variable")
        if not isinstance(value, str) or "\0" in value:
            raise Invalid(f"the value of {name} must be text")
