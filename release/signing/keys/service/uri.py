"""The URI of a key in a key service: `SCHEME:PATH?PARAMETER=VALUE&…`."""

import re
from collections.abc import Mapping
from dataclasses import dataclass, field, replace
from urllib.parse import quote, unquote

from release.signing.keys.errors import KeysError

AWS = "awskms"
VAULT = "vault"
COMMAND = "command"


@dataclass(frozen=True, slots=True)
class _Syntax:
    """The regular expressions for a scheme's path and for each of its parameters."""

    example: str
    path: str
    parameters: Mapping[str, str]


_VARIABLE = "[A-Za-z_][A-Za-z0-9_]*"
_SYNTAX = {
    AWS: _Syntax(
        "awskms:alias/acme",
        # An ARN, an alias, a key ID, or the ID of a multi-region key.
        r"(arn:aws[a-z-]*:kms:[a-z0-9-]+:[0-9]{12}:(key|alias)/[\w/-]+)|alias/[\w/-]+"
        r"|[0-9a-f-]{36}|mrk-[0-9a-f]{32}",
        {"region": "[a-z0-9-]+", "profile": r"[\w.@+-]+"},
    ),
    VAULT: _Syntax(
        "vault:transit/acme", r"(\w[\w.-]*/)+\w([\w.-]*\w)?", {"version": "[1-9][0-9]{0,8}"}
    ),
    COMMAND: _Syntax(
        "command:./sign.sh?key=acme",
        r"[^\x00-\x1f]+",
        # The key becomes an argument of the program, so it must not start with a hyphen.
        {"key": r"[^\x00-\x1f-][^\x00-\x1f]*", "secrets": f"{_VARIABLE}(,{_VARIABLE})*"},
    ),
}


def is_service_uri(uri: str) -> bool:
    """Return whether a key URI has the scheme of a key service."""
    return uri.partition(":")[0] in _SYNTAX


@dataclass(frozen=True, slots=True)
class ServiceUri:
    """A parsed URI. `str` returns its text."""

    scheme: str
    path: str
    parameters: Mapping[str, str] = field(default_factory=dict)

    @classmethod
    def parse(cls, text: str) -> ServiceUri:
        """Parse a URI. Raises KeysError."""
        scheme, _, rest = text.partition(":")
        if (syntax := _SYNTAX.get(scheme)) is None:
            examples = ", ".join(each.example for each in _SYNTAX.values())
            raise KeysError(f"{text!r} is not the URI of a key service", f"examples: {examples}")
        path, _, query = rest.partition("?")
        # cosign writes awskms:///alias/NAME.
        path = unquote(path.removeprefix("///") if scheme == AWS else path)
        if not re.fullmatch(syntax.path, path, re.ASCII):
            raise KeysError(f"{text!r} does not name a key", f"write it like {syntax.example}")
        parameters = _parameters(text, query, syntax)
        if scheme == COMMAND and "key" not in parameters:
            raise KeysError(f"{text!r} does not name a key", f"write it like {syntax.example}")
        return cls(scheme, path, parameters)

    def __str__(self) -> str:
        query = "&".join(f"{k}={quote(v, safe='/:,@')}" for k, v in self.parameters.items())
        return f"{self.scheme}:{quote(self.path, safe='/:')}{'?' if query else ''}{query}"

    def named(self, name: str) -> ServiceUri:
        """Use this URI as a prefix, and return the URI of the key `PREFIX-NAME`.

        Raises:
            KeysError: this URI identifies a single key.
        """
        if "version" in self.parameters or (self.scheme == AWS and "alias/" not in self.path):
            raise KeysError(
                f"{self} is a single key, not a prefix for the names of keys",
                f"write it like {_SYNTAX[self.scheme].example}",
            )
        if self.scheme == COMMAND:
            key = f"{self.parameters['key']}-{name}"
            return replace(self, parameters={**self.parameters, "key": key})
        return replace(self, path=f"{self.path}-{name}")


def _parameters(text: str, query: str, syntax: _Syntax) -> dict[str, str]:
    parameters: dict[str, str] = {}
    for name, _, value in (part.partition("=") for part in query.split("&") if part):
        if name not in syntax.parameters:
            known = ", ".join(syntax.parameters)
            raise KeysError(f"{text!r} has the unknown parameter {name!r}", f"known: {known}")
        if name in parameters:
            raise KeysError(f"{text!r} sets {name} twice")
        if not re.fullmatch(syntax.parameters[name], unquote(value), re.ASCII):
            raise KeysError(f"{text!r} has an invalid value for {name}")
        parameters[name] = unquote(value)
    return parameters
