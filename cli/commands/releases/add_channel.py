"""`./strake keys add-channel`: give a channel that the brand defines its key."""

from pathlib import Path

import click

from cli.hints import suggest
from cli.options.channel_name import require_defined
from cli.options.key_services import service_option, service_uri
from cli.options.release_options import brand_dir, keys_dir, keys_option, now, prompt_secret
from release.signing.keys import KeyDirectory, KeysError, has_own_keys, load_keyring, open_signer
from release.signing.keys.replacement import provide_online_keys
from release.signing.keys.setup import add_channel as add_to_keyring
from services.lib.release.version import line_name_problem
from tools.brand import load_brand


@click.command()
@click.argument("channel")
@click.option("--uri", default="", metavar="URI", help="Use this key instead of generating a file.")
@click.option("--passphrase", is_flag=True, help="Prompt for a passphrase to encrypt the new key.")
@service_option
@keys_option
def add_channel(
    channel: str, uri: str, passphrase: bool, service: str | None, keys: Path | None, brand: str
) -> None:
    """Add a key for CHANNEL, which brand.toml defines under [channels.CHANNEL].

    Adds the channel and a new key to keyring.toml, and drafts targets metadata that delegates to
    that key. The holder of the targets key must then sign. The root and the other channels are not
    affected.

    \b
    ./strake keys add-channel lts2027 --brand acme
    """
    if service is not None and (uri or passphrase):
        raise click.UsageError("--service excludes --uri and --passphrase")
    if uri and passphrase:
        raise click.UsageError("--passphrase is for a generated key, so it excludes --uri")
    if problem := line_name_problem(channel):
        raise KeysError(*problem)
    require_defined(channel, load_brand(brand_dir(brand)))
    directory = keys_dir(keys, brand)
    keyring = load_keyring(directory)
    if not has_own_keys(directory):
        raise KeysError(
            f"{directory} has publicly known test keys, which must not sign {channel}",
            "generate your own keys, including one for this channel",
            command="./strake keys init --generate",
        )
    if channel not in keyring.lines:  # `lines` are the channels besides alpha, beta and stable.
        uri = _key_uri(directory, channel, service, uri)
        secret = prompt_secret("passphrase for the new key") if passphrase else ""
        entry = add_to_keyring(directory, channel, secret, uri)
        click.echo(f"added the key {entry.name}, {entry.uri}, which signs {channel}")
    elif passphrase or (uri and uri not in (key.uri for key in keyring.keys_for(channel))):
        raise KeysError(
            f"{channel} already has a key",
            "to replace it, edit keyring.toml and rotate the keys",
            command="./strake keys rotate",
        )
    if holder := _next_signer(directory):
        suggest("next, sign the new metadata", command=f"./strake keys sign --key {holder}")
        suggest("then commit the key directory, and publish it", command="./strake refresh")
    else:
        click.echo(f"the signed targets metadata already has {channel}")


def _key_uri(directory: Path, channel: str, service: str | None, uri: str) -> str:
    """Return the URI of the channel's key, or "" if a file is to be generated."""
    if service is not None:
        prefix = service_uri(service, directory)
        (uri,) = provide_online_keys(prefix, directory, [f"{channel}-1"], click.echo).values()
    elif uri:
        open_signer(uri, directory, prompt_secret)  # A wrong URI must not enter the keyring.
    return uri


def _next_signer(directory: Path) -> str | None:
    """Draft the new metadata, and return a key that has yet to sign it."""
    drafts = KeyDirectory(directory, prompt_secret).draft(now())
    signatures = (signature for draft in drafts for signature in draft.signatures)
    incomplete = (signature for signature in signatures if not signature.complete)
    awaited_keys = (name for signature in incomplete for name in signature.unsigned)
    return next(awaited_keys, None)
