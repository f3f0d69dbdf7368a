"""Bring the current keys and channels to a hotfix branch, which starts at an old commit.

The key directory is in git, but describes the repository rather than a commit. With the keys of an
old commit, nothing could be published after a rotation. So `carry` commits these from the branch
that the user was on:

- the key directory, and the path or URI of the private Secure Boot key;
- the programs that sign or check;
- audit.toml and holds.toml;
- the channels' URLs and the security contacts in brand.toml.

The Secure Boot certificate is not carried. Machines that run the release accept the release's
certificate, but may not have enrolled a newer one.
"""

import os
import re
from collections.abc import Callable, Iterable, Mapping
from pathlib import Path

from release.assurance.audit import settings as audit_settings
from release.branding.brand import holds
from release.branding.brand.secureboot_service import certified_key
from release.contents.artifacts import BRANDS
from release.contents.notes import CARRY_SUBJECT
from release.repository import RepositoryError
from release.signing.keys import KeyDirectory, load_keyring
from release.signing.keys import keyring as keyrings
from release.signing.keys.service.uri import COMMAND, ServiceUri
from release.source_tree import settings
from release.source_tree.git import WorkTree
from release.workflows.hotfix import brand_settings, own_entries
from release.workflows.hotfix.checkout import Checkout
from release.workflows.hotfix.errors import HotfixError
from services.lib.errors import StrakeError
from services.lib.release.version import BRANCHES
from services.lib.text import textfile, toml
from tools.brand import Line, Security, read_lines

TRUST = "trust"
_KEY = "secure_boot_key"
_CERTIFICATE = "secure_boot_certificate"


def require_current_keys(keys: KeyDirectory) -> None:
    """Raise RepositoryError if the repository has newer keys, which the image would then lack."""
    if keys.is_behind:
        raise RepositoryError(
            "the repository has root or targets metadata that is newer than the ceremony's",
            f"{keys.path} is out of date: pull, or on a hotfix branch, switch to your main branch "
            "and start the hotfix again, which brings the current keys",
        )


def carry(
    checkout: Checkout,
    source: str,
    lines: Mapping[str, Line],
    log: Callable[[str], None],
    checks: Iterable[str] = (),
) -> bool:
    """Commit the key directory of the commit `source`, and its signing and publishing settings.

    `lines` are the brand's own long-term channels. `checks` are the programs of the brand's own
    checks, relative to its directory.

    Return whether anything had changed. Raises StrakeError.
    """
    tree = checkout.own  # The repository that the user works in, which is on the hotfix branch.
    key_directory = checkout.brand_path / TRUST
    brand_file = checkout.brand_path / "brand.toml"
    audit_file = checkout.brand_path / audit_settings.FILE
    programs = _update_brand_file(checkout, source, brand_file, lines, log)
    programs += _take_key_directory(tree, source, key_directory)
    programs += [Path(os.path.normpath(checkout.brand_path / name)) for name in checks]
    brands = _brand_directories(checkout)
    hold_files = [brand / holds.FILE for brand in brands]
    # These files are taken from `source`, but keep the entries that the branch has added itself.
    own_entries.take(tree, source, audit_file, "decision", log)
    for path in hold_files:
        own_entries.take(tree, source, path, "hold", log)
    programs = [path for path in programs if tree.has_path(source, path)]
    for path in programs:
        tree.take(source, path)
    # Commit only what was carried.
    carried = (brand_file, audit_file, *hold_files, *programs)
    changed = [
        path
        for path in map(Path, tree.uncommitted())
        if path in carried or _is_carried(tree, path, key_directory)
    ]
    if changed:
        tree.commit(CARRY_SUBJECT, *changed)
    return bool(changed)


def _update_brand_file(
    checkout: Checkout,
    source: str,
    brand_file: Path,
    lines: Mapping[str, Line],
    log: Callable[[str], None],
) -> list[Path]:
    """Write the Secure Boot key, channels and contacts of `source` into the branch's brand.toml.

    If the branch now uses the key of `source`, and that key is a `command:` URI, return the program
    that the URI names. The branch needs that program too.
    """
    tree = checkout.own
    old_text = textfile.read(tree.root / brand_file, HotfixError)
    current_settings = brand_settings.parse(tree.read(source, brand_file))
    released_keys = brand_settings.parse(old_text)["keys"]
    key = _secure_boot_key(checkout, source, released_keys, current_settings["keys"], log)
    new_text = brand_settings.with_values(old_text, "keys", {_KEY: key})
    urls = {name: current_settings["channels"][name] for name in BRANCHES}
    new_text = brand_settings.with_values(new_text, "channels", urls)
    security = {
        field: current_settings.get("security", {}).get(field)
        for field in Security.__dataclass_fields__
    }
    new_text = with_lines(brand_settings.with_values(new_text, "security", security), lines)
    if new_text != old_text:
        settings.rewrite(tree.root / brand_file, new_text)
    uses_current_key = key == current_settings["keys"][_KEY]
    return _programs(checkout.brand_path, [key] if uses_current_key else [])


def _take_key_directory(tree: WorkTree, source: str, key_directory: Path) -> list[Path]:
    """Copy the key directory from `source`. Return the signing programs that its keyring names."""
    if tree.has_path(source, key_directory):
        tree.take(source, key_directory)
    if not tree.has_path(source, key_directory / keyrings.FILE):
        return []
    keyring = load_keyring(tree.root / key_directory)
    return _programs(key_directory, (entry.uri for entry in keyring.keys))


def _brand_directories(checkout: Checkout) -> list[Path]:
    """Return the brands whose holds are carried.

    A product, which is a vendor's repository of its own, has one brand. In Strake's repository, all
    brands share the package locks, so the holds of each brand are carried.
    """
    if checkout.product:
        return [checkout.brand_path]
    brand_files = (checkout.own.root / BRANDS).glob("*/brand.toml")
    return [BRANDS / file.parent.name for file in brand_files]


def _secure_boot_key(
    checkout: Checkout,
    source: str,
    released: Mapping[str, str],
    current: Mapping[str, str],
    log: Callable[[str], None],
) -> str:
    """Return the value of `secure_boot_key` for the hotfix branch.

    `released` and `current` are the `[keys]` tables of brand.toml on the branch and at `source`. If
    the same key has only moved, say from a file into a key service, the branch gets the new
    location. The branch keeps its old value in two cases:

    - The key was replaced, so the current key does not belong to the branch's certificate.
    - The current value is a committed file, which `carry` does not bring to the branch.
    """
    tree = checkout.own
    old = released[_KEY]
    new = current[_KEY]

    def public_key(commit: str, keys: Mapping[str, str]) -> object:
        path = checkout.brand_path / keys[_CERTIFICATE]
        return certified_key(tree.read_object("blob", f"{commit}:{path.as_posix()}"), path)

    if public_key("HEAD", released) != public_key(source, current):
        log(
            f"warning: this branch keeps the release's Secure Boot key, {old}, because machines "
            f"may not have enrolled the one that replaced it, {new}. If the old key is lost or "
            "must not sign any more, enroll the new certificate on every machine, and cherry-pick "
            "the commit that replaced the key."
        )
        return old
    return old if tree.has_path(source, checkout.brand_path / new) else new


def _programs(base: Path, uris: Iterable[str]) -> list[Path]:
    """Return the programs that `command:` URIs name by a path, as opposed to those in PATH."""
    names = (ServiceUri.parse(uri).path for uri in uris if uri.startswith(f"{COMMAND}:"))
    return [Path(os.path.normpath(base / name)) for name in names if "/" in name]


def with_lines(text: str, lines: Mapping[str, Line]) -> str:
    """Return the text of a brand.toml with these channels added or replaced.

    Raises:
        HotfixError: the file's formatting prevents that.
    """
    before = _lines_in(text)
    changed = {name: line for name, line in lines.items() if before.get(name) != line}
    for name, line in changed.items():
        # The header [channels.NAME], and all lines up to the next header or the end of the text.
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
    """Return whether a path is in the key directory `trust`, and git tracks it.

    The directory may also contain untracked private keys. An old commit's .gitignore may not cover
    those, and they must not be committed.
    """
    return path.is_relative_to(trust) and tree.is_tracked(tree.root / path)
