"""The public keys of trusted rebuilders, whose statements count as reproductions."""

from pathlib import Path

import click

from cli.paths import CallerPath
from release.assurance.rebuilds import Tally
from release.signing.keys import KeyDirectory
from release.signing.keys.keyring import ARTIFACTS, REBUILDERS
from release.signing.sigstore import BundleError, Verifier, keys_by_hint

rebuilders_option = click.option(
    "--rebuilders",
    "trusted",
    type=CallerPath(file_okay=False),
    help="Directory of public keys (*.pem, *.pub) of additional trusted rebuilders.",
)


def rebuilders(directory: Path | None, keys: KeyDirectory) -> Verifier:
    """Return a verifier for the release keys, the keyring's rebuilders and keys in `directory`.

    Raises:
        BundleError, KeysError: a key is missing or invalid.
    """
    return Verifier(
        keys_by_hint([*keys.public_keys(ARTIFACTS, REBUILDERS), *load_rebuilder_keys(directory)])
    )


def independent_tally(tally: Tally, keys: KeyDirectory) -> Tally:
    """Return a tally without the rebuilds that the release keys themselves have signed.

    The publisher's own rebuild is no independent confirmation. For the same reason, it does not
    count towards the number of rebuilders that a channel requires.
    """
    return tally.without_publisher(keys_by_hint(keys.public_keys(ARTIFACTS)))


def load_rebuilder_keys(directory: Path | None) -> tuple[bytes, ...]:
    """Return the public keys in the `--rebuilders` directory.

    Raises:
        BundleError: the directory contains no keys, or a file that is not a public key.
    """
    if directory is None:
        return ()
    found = tuple(map(_public_key, sorted([*directory.glob("*.pem"), *directory.glob("*.pub")])))
    if not found:
        raise BundleError(
            f"no rebuilder keys in {directory}", "add each public key as NAME.pem or NAME.pub"
        )
    return found


def _public_key(path: Path) -> bytes:
    pem = path.read_bytes()
    try:
        keys_by_hint([pem])  # This raises if the file is not a public key.
    except BundleError as error:
        hint = "keep only the rebuilders' public keys in this directory"
        raise BundleError(f"{path}: {error.message}", hint) from error
    return pem
