"""`./strake keys`: create, sign and rotate TUF root and targets metadata (the key ceremony).

A *draft* is a new version of that metadata, which is complete once enough holders have signed it.
The *online* keys are all but those of root, targets and rebuilders.
"""

import json
from collections.abc import Callable, Iterable
from functools import partial, wraps
from pathlib import Path
from typing import TypeVar, cast

import click

from cli.commands.releases.add_channel import add_channel
from cli.groups import SubcommandGroup
from cli.hints import suggest
from cli.options.key_services import service_option, service_uri, uri_option
from cli.options.release_options import brand_dir, keys_dir, keys_option, now, prompt_secret
from cli.paths import CallerPath, with_product_paths
from release.contents.artifacts import DEFAULT_BRAND
from release.rules.policy import LISTS, LONG, SHORT, QualificationPolicy
from release.signing.keys import (
    KeyDirectory,
    KeysError,
    MetadataDraft,
    discard_test_keys,
    generate_keyring,
    has_own_keys,
    is_test_key,
    load_keyring,
    make_test_keyring,
    require_key_directory,
    write_keyring,
)
from release.signing.keys.keyring import FILE, KeyEntry
from release.signing.keys.replacement import (
    online_keys,
    provide_online_keys,
    replace_keys,
    replace_with_files,
    retire,
)
from release.signing.keys.service import ServiceUri
from release.signing.keys.setup import add_policy
from services.lib.cli.table import table_row
from services.lib.text.times import rfc3339
from tools.brand import load_brand

_Command = TypeVar("_Command", bound=Callable[..., object])


def _key_directory_argument(function: _Command) -> _Command:
    """Add DIRECTORY, `--keys` and `--brand`, and pass the resolved key directory as `directory`."""

    @wraps(function)
    def wrapper(directory: Path | None, keys: Path | None, brand: str, **options: object) -> object:
        return function(directory=keys_dir(directory or keys, brand), **options)

    argument = click.argument("directory", type=CallerPath(file_okay=False), required=False)
    return cast(_Command, argument(keys_option(wrapper)))


@click.group(cls=SubcommandGroup)
def keys() -> None:
    """Manage the keys that sign releases.

    \b
    ./strake keys init --generate --brand acme     generate keys; then move them offline
    ./strake keys sign --key root-2 --brand acme   add a signature; each key holder runs this
    ./strake keys show --brand acme                list keys, missing signatures and expiry
    ./strake keys rotate --brand acme              apply keyring.toml edits, or renew
    ./strake keys replace --service vault:transit/acme   move online keys to a key service
    ./strake keys gate --brand acme                require qualification in an older keyring
    ./strake keys add-channel lts2027 --brand acme  add a key for a channel of your own

    A brand's key directory is os/brands/BRAND/trust, unless you pass --keys DIR. It contains every
    version of the TUF root and targets metadata, and keyring.toml, which gives the URI of each
    private key (file:, env:, pkcs11:, awskms:, vault:, command: or test:). Apart from generated key
    files it has no secrets, so key holders can pass it around. The next cut or refresh publishes
    fully signed metadata.
    """


keys.add_command(add_channel)


@keys.command()
@_key_directory_argument
@click.option(
    "--test", is_flag=True, help="Use the publicly known test keys, which only alpha accepts."
)
@click.option("--generate", is_flag=True, help="Generate key files in DIRECTORY/private.")
@click.option("--roots", default=3, help="Number of root keys to generate.  [default: 3]")
@click.option("--threshold", default=2, help="Number of root keys that must sign.  [default: 2]")
@click.option(
    "--passphrase", is_flag=True, help="Prompt for a passphrase to encrypt the key files."
)
@service_option
def init(
    directory: Path,
    test: bool,
    generate: bool,
    roots: int,
    threshold: int,
    passphrase: bool,
    service: str | None,
) -> None:
    """Create a key directory with the first, unsigned root and targets metadata.

    Without --test or --generate, keyring.toml must already exist. --test also signs the metadata.
    --generate replaces the test keys that a new brand starts with. Both write a keyring that
    requires qualification for beta and stable.

    With --service, only the root and targets keys are files. The others are in the key service,
    under names such as PREFIX-alpha-1.
    """
    if service is not None and not generate:
        raise click.UsageError("--service needs --generate")
    prefix = None if service is None else service_uri(service, directory)
    if test and generate:
        raise click.UsageError("choose one of --test and --generate")
    if test or generate:
        root_keys = None if test else (roots, threshold)
        _create_keyring(directory, root_keys, passphrase=passphrase, prefix=prefix)
    key_directory = KeyDirectory(directory, prompt_secret)
    if key_directory.roots():
        message = f"{directory} already has root metadata"
        if has_own_keys(directory):
            raise KeysError(message, "draft the next version", command="./strake keys rotate")
        raise KeysError(
            message, "replace its test keys with your own", command="./strake keys init --generate"
        )
    key_directory.draft(now())
    drafts = key_directory.sign(key_directory.ceremony_keys()) if test else key_directory.drafts()
    click.echo(with_product_paths(f"the key directory is {directory}"))
    if generate:
        click.echo(
            "private keys are in its private/ folder: move the root and targets keys offline"
        )
    _print_drafts(drafts)


def _default_policy() -> QualificationPolicy:
    """Return the policy of a new keyring, which depends on the keyring's brand.

    The default brand gets the long list of checks, and any other brand gets the short list. The key
    directory os/brands/acme/trust belongs to the brand acme. A key directory that is in no brand's
    directory belongs to the brand that --brand names.
    """
    params = click.get_current_context().params
    key_directory = keys_dir(params["directory"] or params["keys"], params["brand"])
    brand_directory = key_directory.resolve().parent
    brand = brand_directory.name if (brand_directory / "brand.toml").is_file() else params["brand"]
    return QualificationPolicy(LONG if brand == DEFAULT_BRAND else SHORT)


def _own_channels(directory: Path) -> tuple[str, ...]:
    """Return the channels that a brand has besides alpha, beta and stable, such as lts2027.

    The brand is the one whose directory contains the key `directory`, or else that of --brand.
    """
    brand_directory = directory.resolve().parent
    if not (brand_directory / "brand.toml").is_file():
        brand_directory = brand_dir(click.get_current_context().params["brand"])
    return tuple(load_brand(brand_directory).lines)


def _create_keyring(
    path: Path, roots: tuple[int, int] | None, passphrase: bool, prefix: ServiceUri | None
) -> None:
    """Write a keyring, or replace one with test keys. Raises KeysError if it has real keys.

    Args:
        roots: the number of root keys and their threshold, or None for the test keys.
        passphrase: whether to ask for a passphrase that encrypts the key files.
        prefix: where to create the online keys in a key service, or None for files.
    """
    if has_own_keys(path):
        load_keyring(path)  # If the keyring is malformed, report that instead.
        if prefix:
            raise KeysError(
                f"{path} already has a keyring",
                "move its keys to the service",
                command="./strake keys replace --service PREFIX",
            )
        raise KeysError(
            f"{path} already has a keyring",
            "rotate the keys instead",
            command="./strake keys rotate",
        )
    require_key_directory(path)
    # A policy survives the replacement of the test keys.
    kept = load_keyring(path).qualification if (path / FILE).exists() else None
    policy = kept or _default_policy()
    if roots is None:
        write_keyring(path, make_test_keyring(policy))
        return
    secret = prompt_secret("passphrase for the new keys") if passphrase else ""
    provide = partial(provide_online_keys, prefix, path, log=click.echo) if prefix else None
    if provide:
        # A `command:` URI may name its program relative to this directory, as in ../signer.
        path.mkdir(parents=True, exist_ok=True)
    keyring = generate_keyring(path, *roots, secret, policy, _own_channels(path), provide)
    if discard_test_keys(path):
        click.echo("the test keys were removed; a repository signed with them cannot be migrated:")
        click.echo("publish to a new --repository, and reinstall existing machines")
    write_keyring(path, keyring)


@keys.command()
@_key_directory_argument
@click.option(
    "--checks",
    type=click.Choice(LISTS),
    help="The list of checks.  [default: long for strake, short for other brands]",
)
@click.option("--passphrase", is_flag=True, help="Prompt for a passphrase to encrypt the new key.")
def gate(directory: Path, checks: str | None, passphrase: bool) -> None:
    """Require qualification for beta and stable, in a keyring that has no policy yet.

    Adds [qualification] to keyring.toml, generates a key that signs test results and cannot
    publish, and drafts targets metadata that lists this key. The holder of the targets key must
    then sign. Machines and published releases are not affected.
    """
    if policy := load_keyring(directory).qualification:
        if checks not in (None, policy.checks):
            raise KeysError(
                f"{directory / FILE} already requires the {policy.checks} list",
                f'set checks = "{checks}" in its table [qualification]',
            )
    else:
        policy = QualificationPolicy(checks) if checks else _default_policy()
        secret = prompt_secret("passphrase for the new key") if passphrase else ""
        # The new key must not reuse a name that any version of the metadata lists.
        certified = KeyDirectory(directory, prompt_secret).known_keys()
        if entry := add_policy(directory, policy, secret, certified):
            click.echo(f"added the key {entry.name}, {entry.uri}, which signs test results")
    click.echo(f"beta and stable require the {policy.checks} list of checks")
    key_directory = KeyDirectory(directory, prompt_secret)
    drafts = key_directory.draft(now())
    # The test keys are public, so their drafts are signed at once.
    if drafts and not has_own_keys(directory):
        drafts = key_directory.sign(key_directory.ceremony_keys())
    _print_drafts(drafts)


@keys.command()
@_key_directory_argument
@service_option
@uri_option
@click.option(
    "--key",
    "names",
    multiple=True,
    help="Replace this key of the keyring; may be repeated.  [default: all online keys]",
)
def replace(directory: Path, service: str | None, uri: str | None, names: tuple[str, ...]) -> None:
    """Replace keys with new ones in a key service, and draft the metadata that lists them.

    Without --key, this replaces every key except those of root, targets and rebuilders, and those
    that are in such a service already. The holders of the offline keys must then sign.

    \b
    ./strake keys replace --service vault:transit/acme
    ./strake keys replace --service awskms:alias/acme --key stable-1
    ./strake keys replace --key stable-2 --uri 'vault:transit/acme-stable-2?version=2'
    """
    if (service is None) == (uri is None):
        raise click.UsageError("pass one of --service and --uri")
    if uri is not None and len(names) != 1:
        raise click.UsageError("--uri needs exactly one --key")
    place = service_uri(service or uri or "", directory)
    key_directory = KeyDirectory(directory, prompt_secret)
    if not has_own_keys(directory):
        raise KeysError(
            f"{directory} has only test keys, which cannot be rotated",
            "start with your own",
            command="./strake keys init --generate --service PREFIX",
        )
    entries = _named(key_directory, names) or online_keys(key_directory.keyring, place)
    replacements = replace_keys(key_directory, entries, place, click.echo, is_prefix=uri is None)
    for replacement in replacements:
        click.echo(f"{replacement.new.name} replaces {replacement.old.name}")
        if replacement.retired:
            click.echo(
                f"  {replacement.old.name} stays listed as a public key, so that what it signed "
                f"still verifies; if it was stolen, remove it from {FILE} and rotate with "
                "--revoke"
            )
    if not entries:
        click.echo("all online keys are in such a service already; to replace one, pass --key")
    drafts = KeyDirectory(directory, prompt_secret).draft(now())
    _print_drafts(drafts)
    if drafts:
        suggest(
            "once that is complete, commit it, and publish it with access to all the new keys",
            command="./strake refresh",
        )


def _require_leaving(
    key_directory: KeyDirectory,
    revoked: Iterable[str],
    replaced: Iterable[str],
    retired: Iterable[str],
) -> None:
    # Only a key that is leaving can be revoked. So --revoke is refused for a key that stays in the
    # keyring, for a key that --retire names too, and for a name that the metadata has never listed.
    staying = {entry.name for entry in key_directory.keyring.keys}.difference(replaced)
    still_trusted = staying.union(retired)
    for name in revoked:
        if name in still_trusted or name not in key_directory.known_keys():
            message = f"{name} is not a removed key"
            raise KeysError(message, f"remove it from {FILE}, or also pass --replace {name}")


def _named(key_directory: KeyDirectory, names: Iterable[str]) -> list[KeyEntry]:
    known = {entry.name: entry for entry in key_directory.keyring.keys}
    for name in names:
        if name not in known:
            raise KeysError(f"no key {name} in the keyring", f"its keys are: {', '.join(known)}")
    return [known[name] for name in dict.fromkeys(names)]


@keys.command()
@_key_directory_argument
@click.option("--renew", is_flag=True, help="Extend the expiry even if no key has changed.")
@click.option(
    "--replace",
    "replaced",
    metavar="KEY",
    multiple=True,
    help="First replace this key with a new key file.",
)
@click.option(
    "--passphrase", is_flag=True, help="Prompt for a passphrase to encrypt the new files."
)
@click.option(
    "--retire",
    "retired",
    metavar="KEY",
    multiple=True,
    help="Keep trusting what this removed key has signed.",
)
@click.option(
    "--revoke",
    "revoked",
    metavar="KEY",
    multiple=True,
    help="Stop trusting what this removed or replaced key has signed.",
)
def rotate(
    directory: Path,
    renew: bool,
    replaced: tuple[str, ...],
    passphrase: bool,
    retired: tuple[str, ...],
    revoked: tuple[str, ...],
) -> None:
    """Draft new root and targets metadata to match keyring.toml.

    A new root must be signed by a threshold of both the old and the new root keys.

    Signatures on artifacts, test results and rebuilds stay in the repository after their key is
    gone. If you remove a key that makes such signatures from the keyring, say what becomes of them:
    --retire keeps trusting them, and --revoke stops trusting them.

    \b
    ./strake keys rotate --replace stable-1
    ./strake keys rotate --replace artifacts-1 --revoke artifacts-1     after a theft
    """
    key_directory = KeyDirectory(directory, prompt_secret)
    _require_leaving(key_directory, revoked, replaced, retired)
    if retired:
        retire(key_directory, retired)
    if entries := _named(key_directory, replaced):
        secret = prompt_secret("passphrase for the new keys") if passphrase else ""
        for done in replace_with_files(key_directory, entries, revoked, secret):
            click.echo(f"{done.new.name} replaces {done.old.name}; back up {done.new.uri}")
    key_directory = KeyDirectory(directory, prompt_secret)
    roles_to_renew = ("root", "targets") if renew else ()
    drafts = key_directory.draft(now(), roles_to_renew, revoked)
    if revoked:
        text = "if it has signed artifacts, complete the draft, and then sign them again"
        suggest(text, command="./strake repository resign")
    if not drafts:
        click.echo("nothing to do: root and targets already match the keyring")
    _print_drafts(drafts)


@keys.command()
@_key_directory_argument
@click.option(
    "--key", "names", multiple=True, help="Sign with this key from the keyring; may be repeated."
)
@click.option("--all", "all_keys", is_flag=True, help="Sign with every available key.")
@click.option(
    "--from",
    "folder",
    type=CallerPath(exists=True, file_okay=False),
    help="Look for key files in this directory first, such as your offline storage.",
)
def sign(directory: Path, names: tuple[str, ...], all_keys: bool, folder: Path | None) -> None:
    """Sign the newest root and targets metadata."""
    key_directory = KeyDirectory(directory, prompt_secret)
    named = _named(key_directory, names)
    if not names and not all_keys:
        raise click.UsageError("pass --key or --all")
    entries = key_directory.ceremony_keys() if all_keys else named
    if folder:
        entries = key_directory.read_from(folder, entries)
    _print_drafts(key_directory.sign(entries))


@keys.command()
@_key_directory_argument
@click.option("--json", "as_json", is_flag=True, help="Print JSON.")
def show(directory: Path, as_json: bool) -> None:
    """List the keys and their roles, missing signatures, and expiry dates."""
    key_directory = KeyDirectory(directory, prompt_secret)
    drafts = key_directory.drafts()
    test_keys = {
        entry.name for entry in key_directory.keyring.keys if entry.uri.startswith("test:")
    }
    # A test key may also be kept in a file or a key service. The metadata then shows what it is.
    test_keys |= {name for name, key in key_directory.known_keys().items() if is_test_key(key)}
    if as_json:
        click.echo(json.dumps(_as_json(key_directory, drafts, test_keys), indent=2))
        return
    width = max(len(entry.name) for entry in key_directory.keyring.keys)
    for entry in key_directory.keyring.keys:
        mark = "  TEST KEY" if entry.name in test_keys else ""
        roles = ", ".join(entry.roles)
        click.echo(table_row((entry.name, roles, entry.uri or entry.public), (width, 22)) + mark)
    _print_drafts(drafts)


def _print_drafts(drafts: Iterable[MetadataDraft]) -> None:
    """Print who has signed each draft, and suggest the command for the next signature."""
    may_still_sign: list[str] = []
    for draft in drafts:
        state = "complete" if draft.complete else "INCOMPLETE"
        verb = "EXPIRED" if draft.expires < now() else "expires"
        click.echo(f"{draft.role} {draft.version}: {state}, {verb} {draft.expires:%Y-%m-%d}")
        for signatures in draft.signatures:
            signed = ", ".join(signatures.signed) or "no signatures yet"
            count = f"{len(signatures.signed)} of {signatures.threshold}"
            click.echo(f"  {signatures.key_set}: {count} ({signed})")
            if not signatures.complete:
                click.echo(f"  may still sign: {', '.join(signatures.unsigned)}")
                may_still_sign += signatures.unsigned
    if first := next(iter(may_still_sign), None):
        suggest(
            "next, each holder signs with their key", command=f"./strake keys sign --key {first}"
        )


def _as_json(
    key_directory: KeyDirectory, drafts: Iterable[MetadataDraft], test_keys: set[str]
) -> dict[str, object]:
    return {
        "keys": [
            {
                "name": entry.name,
                "roles": list(entry.roles),
                "uri": entry.uri,
                "public": entry.public,
                "test": entry.name in test_keys,
            }
            for entry in key_directory.keyring.keys
        ],
        "documents": [
            {
                "role": draft.role,
                "version": draft.version,
                "complete": draft.complete,
                "expires": rfc3339(draft.expires),
                "signatures": [
                    {
                        "by": signatures.key_set,
                        "threshold": signatures.threshold,
                        "signed": list(signatures.signed),
                        "missing": list(signatures.unsigned),
                    }
                    for signatures in draft.signatures
                ],
            }
            for draft in drafts
        ],
    }
