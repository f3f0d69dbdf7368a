"""Parse and write `keyring.toml`, which assigns keys to roles. It holds key URIs, not secrets.

    [[key]]
    name = "root-1"
    roles = ["root", "targets"]
    uri = "pkcs11:token=Anna;id=%02?module-path=…"   # or file:, env:, test:
    public = "root-1.pub"       # instead of uri, if the key holder signs on another machine

    [[channel]]                 # optional: a channel of the brand's own, which is also a role
    name = "lts2027"

    [threshold]                 # signatures required per role; the default is 1
    root = 2

    [days]                      # optional: overrides the lifetime of a role's metadata
    timestamp = 1

    [keyless]                   # optional: OIDC identities that may also sign artifacts
    issuer = "https://token.actions.example.com"
    identities = [              # or `identity`, for one
      "https://example.com/acme/os/cut.yml@refs/heads/main",
      "https://example.com/acme/os/cut.yml@refs/heads/hotfix/*",
    ]
    trusted_root = "trusted_root.json"

`root`, `targets`, `snapshot` and `timestamp` are the top-level TUF roles. `alpha`, `beta` and
`stable` sign the metadata of their channels. `artifacts` signs the files of a release. The optional
role `rebuilders` signs statements that a release was reproduced. The role `qualifiers` signs test
results, which the optional table `[qualification]` requires; see `release.rules.policy`.
"""

from collections.abc import Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from release.rules.policy import EXEMPT, QualificationPolicy, parse_policy
from release.signing.keys.errors import KeysError
from services.lib.release.version import STABLE, line_name_problem
from services.lib.text import textfile, toml
from services.lib.text.toml import StringFormat, Table
from services.lib.trust.layout import CHANNELS

TOP_LEVEL = ("root", "targets", "snapshot", "timestamp")
ARTIFACTS = "artifacts"
ROLES = (*TOP_LEVEL, *CHANNELS, ARTIFACTS)
REBUILDERS = "rebuilders"
QUALIFIERS = "qualifiers"
ALL_ROLES = (*ROLES, REBUILDERS, QUALIFIERS)
FILE = "keyring.toml"
_IDENTITY = StringFormat(
    r"[^*\s]+(@refs/(heads|tags)/[^*\s]+/\*)?",
    "an identity, with a * only after a branch's prefix, as in …@refs/heads/hotfix/*",
)

DEFAULT_LIFETIME_DAYS: Mapping[str, int] = {
    "root": 365,
    "targets": 365,
    "snapshot": 14,
    "timestamp": 2,
} | dict.fromkeys(CHANNELS, 90)
"""The default metadata lifetime of each role. Frequently fetched metadata expires soonest."""


@dataclass(frozen=True, slots=True)
class KeyEntry:
    """A key in the keyring: either a private key URI (`uri`) or a public PEM file (`public`)."""

    name: str
    roles: tuple[str, ...]
    uri: str = ""
    public: str = ""

    def render(self) -> list[str]:
        """Return the key as lines of TOML."""
        roles = ", ".join(map(toml.quote, self.roles))
        place = f"{'uri' if self.uri else 'public'} = {toml.quote(self.uri or self.public)}"
        return ["[[key]]", f"name = {toml.quote(self.name)}", f"roles = [{roles}]", place, ""]


@dataclass(frozen=True, slots=True)
class Keyless:
    """The OIDC identities for keyless signing. `trusted_root` is a file next to the keyring."""

    issuer: str
    identity: str
    trusted_root: str
    more_identities: tuple[str, ...] = ()

    @property
    def identities(self) -> tuple[str, ...]:
        """All identities. One that ends in `/*` stands for the branches with that prefix."""
        return (self.identity, *self.more_identities)

    def render(self) -> list[str]:
        """Return the table as lines of TOML."""
        names = f"identity = {toml.quote(self.identity)}"
        if self.more_identities:
            names = f"identities = [{', '.join(map(toml.quote, self.identities))}]"
        root = f"trusted_root = {toml.quote(self.trusted_root)}"
        return ["[keyless]", f"issuer = {toml.quote(self.issuer)}", names, root, ""]


@dataclass(frozen=True, slots=True)
class Keyring:
    """The content of `keyring.toml`. `lines` are the channels that the brand defines."""

    keys: tuple[KeyEntry, ...]
    thresholds: Mapping[str, int] = field(default_factory=dict)
    days: Mapping[str, int] = field(default_factory=dict)
    keyless: Keyless | None = None
    qualification: QualificationPolicy | None = None
    lines: tuple[str, ...] = ()

    @property
    def channels(self) -> tuple[str, ...]:
        """All channels, the built-in ones first."""
        return (*CHANNELS, *self.lines)

    @property
    def all_roles(self) -> tuple[str, ...]:
        """Every role that a key can have."""
        return (*ALL_ROLES, *self.lines)

    def gates(self, channel: str) -> bool:
        """Return whether a release must pass checks to enter a channel. alpha requires none."""
        return self.qualification is not None and channel not in EXEMPT

    def threshold(self, role: str) -> int:
        """Return the number of signatures that a role requires."""
        return self.thresholds.get(role, 1)

    def lifetime_days(self, role: str) -> int:
        """Return the number of days for which a role's metadata is valid."""
        # A brand's own channel has the default of stable.
        default = DEFAULT_LIFETIME_DAYS.get(role, DEFAULT_LIFETIME_DAYS[STABLE])
        # Machines need a valid snapshot as well as a valid timestamp. So with `timestamp = 30`,
        # the snapshot's default rises from 14 to 30 days too.
        if role == "snapshot":
            default = max(default, self.lifetime_days("timestamp"))
        return self.days.get(role, default)

    def keys_for(self, role: str) -> tuple[KeyEntry, ...]:
        """Return the keys of a role, in file order."""
        return tuple(key for key in self.keys if role in key.roles)

    def render(self) -> str:
        """Serialize the keyring as TOML."""
        text = ["# Assigns keys to roles. See release/signing/keys/keyring.py for the format.", ""]
        for key in self.keys:
            text += key.render()
        for channel in self.lines:
            text += render_channel(channel)
        for title, table in (("threshold", self.thresholds), ("days", self.days)):
            if table:
                text += [f"[{title}]", *(f"{name} = {n}" for name, n in table.items()), ""]
        if self.keyless:
            text += self.keyless.render()
        if self.qualification:
            text += self.qualification.render()
        return "\n".join(text)


def render_channel(name: str) -> list[str]:
    """Return the lines of TOML that declare a channel."""
    return ["[[channel]]", f"name = {toml.quote(name)}", ""]


def parse_keyring(text: str, where: str) -> Keyring:
    """Parse a keyring. `where` names the source in error messages.

    Raises:
        KeysError: the keyring is malformed, or a role has fewer keys than its threshold.
    """
    with toml.parse(text, where, KeysError) as top:
        lines = tuple(dict.fromkeys(map(_line, top.table_array("channel", "name"))))
        keyring = Keyring(
            tuple(_entry(row, lines) for row in top.table_array("key", "name")),
            _numbers(top.table("threshold", required=False), lines),
            _numbers(top.table("days", required=False), lines),
            _keyless(top.table("keyless")) if "keyless" in top else None,
            parse_policy(top.table("qualification"), lines) if "qualification" in top else None,
            lines,
        )
        _check(keyring, top)
    return keyring


def load_keyring(directory: Path) -> Keyring:
    """Load the keyring of a key directory.

    Raises:
        KeysError: the keyring is missing or malformed.
    """
    path = directory / FILE
    missing = KeysError(
        f"no keyring in {directory}",
        "create one",
        command="./strake keys init --generate",
    )
    if any(directory.glob("*.root.json")):
        missing = KeysError(
            f"no keyring in {directory}, although it has root metadata",
            f"restore {FILE} from version control",
        )
    return parse_keyring(textfile.read(path, KeysError, missing), str(path))


def _line(row: Table) -> str:
    """Return the name in a `[[channel]]` table. A brand's own channel is also called a line."""
    name = row.string("name")
    if problem := line_name_problem(name):
        row.fail(*problem)
    return name


def _entry(row: Table, lines: Sequence[str]) -> KeyEntry:
    known = (*ALL_ROLES, *lines)
    role = StringFormat("|".join(known), f"one of {', '.join(known)}, or the name of a [[channel]]")
    roles = row.strings("roles", role)
    if not roles:
        row.fail("roles is empty", f"each role must be {role.description}")
    if {ARTIFACTS, REBUILDERS} <= set(roles):
        row.fail("a key that signs artifacts cannot also be an independent rebuilder")
    if QUALIFIERS in roles and set(roles) != {QUALIFIERS}:
        row.fail("a key that signs test results can have no other role", "use a key of its own")
    entry = KeyEntry(
        row.string("name"), roles, row.string("uri", default=""), row.string("public", default="")
    )
    if bool(entry.uri) == bool(entry.public):
        row.fail("set exactly one of uri and public")
    return entry


def _numbers(table: Table, lines: Sequence[str]) -> dict[str, int]:
    """Read `[threshold]` or `[days]`, which have a positive number for some of the roles."""
    return {role: table.integer(role, minimum=1) for role in (*ROLES, *lines) if role in table}


def _keyless(table: Table) -> Keyless:
    """Read `[keyless]`, which must have `identity`, `identities`, or both."""
    issuer = table.string("issuer")
    names = table.strings("identities", _IDENTITY, default=())
    if "identity" in table or not names:
        names = (table.string("identity", _IDENTITY), *names)
    return Keyless(issuer, names[0], table.string("trusted_root"), names[1:])


def _check(keyring: Keyring, top: Table) -> None:
    names = [key.name for key in keyring.keys]
    for name in names:
        if names.count(name) > 1:
            top.fail(f"two keys are named {name}")
    for role in (*ROLES, *keyring.lines):
        have = len(keyring.keys_for(role))
        threshold = keyring.threshold(role)
        if have < threshold:
            top.fail(f"{role} requires {threshold} keys but has {have}", "add a [[key]]")
    if keyring.qualification and not keyring.keys_for(QUALIFIERS):
        top.fail(f"[qualification] requires a key with the role {QUALIFIERS}", "add a [[key]]")
