"""Take the current keys and channels to an old commit.

The key directory is in git, but describes the repository rather than a commit. With the keys of an
old commit, nothing could be published after a rotation.
"""

from __future__ import annotations

import re
from collections.abc import Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from release import settings
from release.git import WorkTree
from release.hotfix.checkout import Checkout
from release.hotfix.commits import CARRY_SUBJECT
from release.hotfix.errors import HotfixError
from release.keys import KeyDirectory, Keyring, load_keyring
from release.keys import keyring as keyrings
from release.repository import RepositoryError, State
from services.lib import textfile, toml
from services.lib.errors import StrakeError
from tools.brand import Line, read_lines

TRUST = "trust"


@dataclass(frozen=True, slots=True)
class Tools:
    """What the release commands of a commit can do. They are the ones that run on its branch."""

    has_lines: bool = True
    has_gate: bool = True
    has_bump: bool = True

    @classmethod
    def at(cls, tree: WorkTree, commit: str) -> Tools:
        """Examine a commit."""
        if not tree.has_path(commit, Path("release/cut")):
            return cls()
        packages = ("hotfix", "qualification", "bump")
        return cls(*(tree.has_path(commit, Path("release", name)) for name in packages))


def require_current_keys(keys: KeyDirectory, state: State | None) -> None:
    """Raise RepositoryError if the repository has newer targets metadata than the key directory."""
    published = state.targets.signed.version if state else 0
    if published > keys.complete_targets().signed.version:
        raise RepositoryError(
            f"the repository has targets version {published}, newer than the ceremony's",
            f"{keys.path} is out of date: pull, or on a hotfix branch, switch to your main branch "
            "and start the hotfix again, which brings the current keys",
        )


def carry(checkout: Checkout, source: str, lines: Mapping[str, Line], tools: Tools) -> bool:
    """Commit the key directory of the commit `source`, and the brand's own channels.

    Return whether anything had changed. Raises StrakeError.
    """
    tree, trust = checkout.own, checkout.brand_path / TRUST
    brand_file = checkout.brand_path / "brand.toml"
    if tree.has_path(source, trust):
        tree.take(source, trust)
        if not tools.has_lines:
            keyring = load_keyring(tree.root / trust)
            if (readable := for_older_tools(keyring, tools)) != keyring:
                settings.rewrite(tree.root / trust / keyrings.FILE, readable.render())
    if tools.has_lines:
        before = textfile.read(tree.root / brand_file, HotfixError)
        if (after := with_lines(before, lines)) != before:
            settings.rewrite(tree.root / brand_file, after)
    paths = map(Path, tree.uncommitted())
    changed = [path for path in paths if path == brand_file or _is_carried(tree, path, trust)]
    if changed:
        tree.commit(CARRY_SUBJECT, *changed)
    return bool(changed)


def for_older_tools(keyring: Keyring, tools: Tools) -> Keyring:
    """Return the keyring without the parts that older tools would refuse to read."""
    unknown = {*keyring.lines, *(() if tools.has_gate else (keyrings.QUALIFIERS,))}
    keys = (replace(k, roles=tuple(r for r in k.roles if r not in unknown)) for k in keyring.keys)
    policy = keyring.qualification if tools.has_gate else None
    if policy:
        policy = replace(
            policy,
            channels={
                name: rules for name, rules in policy.channels.items() if name not in unknown
            },
            own=tuple(check for check in policy.own if check.channel not in unknown),
        )
    return replace(
        keyring,
        keys=tuple(key for key in keys if key.roles),
        thresholds={role: n for role, n in keyring.thresholds.items() if role not in unknown},
        days={role: n for role, n in keyring.days.items() if role not in unknown},
        qualification=policy,
        lines=(),
    )


def with_lines(text: str, lines: Mapping[str, Line]) -> str:
    """Return the text of a brand.toml with these channels added or replaced.

    Raises:
        HotfixError: the file's formatting prevents that.
    """
    before = _lines_in(text)
    changed = {name: line for name, line in lines.items() if before.get(name) != line}
    for name, line in changed.items():
        table = rf"^[ \t]*\[channels\.{name}\].*\n?(?:(?![ \t]*\[).*\n|(?![ \t]*\[).+\Z)*"
        end = f"support_end = {line.support_end}\n" if line.support_end else ""
        kept = re.sub(table, "", text, flags=re.MULTILINE).rstrip()
        text = f"{kept}\n\n[channels.{name}]\nurl = {toml.quote(line.url)}\n{end}"
    try:
        if _lines_in(text) == before | changed:
            return text
    except StrakeError:
        pass
    raise HotfixError(
        f"the release's brand.toml has another definition of {', '.join(changed)}, which cannot be "
        "replaced automatically",
        "define the channel as that release does, and change it on the hotfix branch",
    )


def _lines_in(text: str) -> dict[str, Line]:
    return read_lines(toml.parse(text, "brand.toml", HotfixError).table("channels"))


def _is_carried(tree: WorkTree, path: Path, trust: Path) -> bool:
    """Only files that git tracks: an old commit may not ignore a private key that is there now."""
    return path.is_relative_to(trust) and tree.is_tracked(tree.root / path)
