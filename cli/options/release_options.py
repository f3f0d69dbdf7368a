"""Options and helpers that the release commands share to find the repository and the keys."""

import datetime
import gc
import re
import shlex
from collections.abc import Callable
from functools import cache, partial
from pathlib import Path
from typing import Any, TypeVar

import click
from click.core import ParameterSource

from cli.hints import propagate_options, shell_path
from cli.options.channel_name import ChannelName
from cli.options.checkout import open_checkout
from cli.options.completers import brand_names, complete_brands
from cli.paths import CallerPath, assembled_product, resolve_from_caller
from cli.progress.builds import log
from cli.publication import CommandRepository
from release.contents.artifacts import BRANDS, DEFAULT_BRAND, FORMATS_FILE
from release.errors import FIRST_CUT
from release.publishing import theme as face
from release.publishing.diff import read_slot
from release.publishing.site import publish as site
from release.repository import RepositoryError, State, Store, last_seen
from release.repository.bucket import BucketError, is_bucket, path_at
from release.repository.publisher import PublishingCheckout
from release.rules.requests import ReleaseFacts
from release.signing.keys import KeyDirectory
from release.signing.keys.setup import PRIVATE
from release.source_tree import clean_guard
from release.workflows.comparison.fallback import facts_in_emergency
from release.workflows.hotfix.checkout import Checkout
from release.workflows.qualify.definitions import checkout_gates
from services.lib import trust
from services.lib.errors import StrakeError
from services.lib.release.version import BRANCHES
from services.lib.trust.layout import Offer
from tools.brand import BrandError, load_brand
from tools.formats import table
from tools.workspace import repo_root

REPOSITORY = "dist/repository"
TRUST = "trust"
"""The subdirectory of a brand that holds its keyring and its TUF root and targets metadata."""

_Command = TypeVar("_Command", bound=Callable[..., object])

CHANNEL = ChannelName(BRANCHES)

REPOSITORY_DEFAULT = f"[default: {REPOSITORY}, or {REPOSITORY}-BRAND]"

_GC_THRESHOLD = 2_000_000
"""The allocations between two garbage collections while a repository is open."""
_PLACES = "a directory, or an s3://, gs:// or az:// URL"
_SCHEME = re.compile(r"[A-Za-z][A-Za-z0-9+]*://")


class RepositoryPath(CallerPath):
    """A directory, or the URL of a bucket, which becomes a `BucketPath`."""

    def __init__(self) -> None:
        super().__init__(file_okay=False)

    def convert(
        self, value: Any, param: click.Parameter | None, context: click.Context | None
    ) -> Any:
        """Return the path. Raises click.BadParameter for any other URL."""
        text = str(value)
        if is_bucket(text):
            try:
                return value if isinstance(value, Path) else path_at(text)
            except BucketError as error:
                self.fail(f"{error.message}; {error.hint}", param, context)
        # Only a command that reads can use a mirror's URL, such as https://example.org/releases.
        # A user may have exported STRAKE_REPOSITORY with such a URL for those commands, and the
        # running command may never open the repository. So a mirror's URL is refused here only if
        # it was given on the command line.
        given_by = context.get_parameter_source(param.name or "") if context and param else None
        is_mirror = given_by is ParameterSource.ENVIRONMENT and trust.is_url(text)
        if (scheme := _SCHEME.match(text)) and not is_mirror:
            self.fail(f"this command cannot use {scheme[0]}; give {_PLACES}", param, context)
        return super().convert(value, param, context)


repository_option = click.option(
    "--repository",
    type=RepositoryPath(),
    metavar="LOCATION",
    envvar="STRAKE_REPOSITORY",
    help=f"The release repository: {_PLACES}.  {REPOSITORY_DEFAULT}",
)


def keys_option(function: _Command) -> _Command:
    """Add `--keys DIR` and `--brand NAME`, and propagate the caller's options into hints."""
    with_brand = click.option(
        "--brand",
        default=DEFAULT_BRAND,
        envvar="STRAKE_BRAND",
        shell_complete=complete_brands,
        help="The brand of the releases.  [default: strake]",
    )
    with_keys = click.option(
        "--keys",
        type=CallerPath(file_okay=False),
        envvar="STRAKE_KEYS",
        help=f"The key directory.  [default: os/brands/BRAND/{TRUST}]",
    )
    return with_brand(with_keys(propagate_options(function)))


def barrier_option(function: _Command) -> _Command:
    """Add `--barrier VERSION`."""
    return click.option(
        "--barrier",
        metavar="VERSION",
        shell_complete=complete_versions,
        help="Older machines install VERSION before this release, and before all later ones.",
    )(function)


def complete_versions(context: click.Context, parameter: click.Parameter, prefix: str) -> list[str]:
    """Complete a version, newest first, from the repository given on the command line."""
    given = context.params
    location = given.get("location") or given.get("repository")
    if is_bucket(str(location)):
        return []  # Completion sends no requests.
    chosen = resolve_from_caller(Path(location)) if location else None
    try:
        directory = repository_dir(chosen, given.get("brand") or DEFAULT_BRAND)
    except BrandError:
        return []
    versions = {path.name for path in directory.glob("targets/*/*.*.*") if path.is_dir()}
    return sorted(
        (name for name in versions if name.startswith(prefix)), key=_version_key, reverse=True
    )


def _version_key(version: str) -> list[int]:
    return [int(part) if part.isdigit() else 0 for part in version.split(".")]


def repository_dir(given: Path | None, brand: str) -> Path:
    """Return the repository directory. Each brand has its own, because their keys differ.

    Raises:
        BrandError: the brand does not exist.
    """
    if given:
        return given
    brand_dir(brand)  # This only checks that the brand exists.
    own = REPOSITORY if brand == DEFAULT_BRAND else f"{REPOSITORY}-{brand}"
    return (repo_root() / own).resolve()  # in a product, this resolves to the product's directory


def keys_dir(given: Path | None, brand: str) -> Path:
    """Return the key directory. Raises BrandError if the brand does not exist."""
    return given or brand_dir(brand) / TRUST


def brand_dir(brand: str) -> Path:
    """Return the directory of the named brand.

    Raises:
        BrandError: the brand does not exist.
    """
    names = brand_names(repo_root())
    if brand not in names:
        known = f"the brands are: {', '.join(names)}"
        if assembled_product():  # A product cannot have a second brand.
            raise BrandError(f"there is no brand {brand}", known)
        raise BrandError(
            f"there is no brand {brand}",
            f"{known}; or create it",
            command=f"./strake brand new {shlex.quote(brand)}",
        )
    return repo_root() / BRANDS / brand


def open_keys(given: Path | None, brand: str) -> KeyDirectory:
    """Open the key directory. Passphrases and PINs are prompted for on the terminal."""
    directory = keys_dir(given, brand)
    clean_guard.protect(directory / PRIVATE)  # Keep `git clean` from deleting the private keys.
    return KeyDirectory(directory, prompt_secret)


def open_repository(repository: Path | None, keys: Path | None, brand: str) -> CommandRepository:
    """Open an existing repository with its signing keys.

    Raises:
        RepositoryError: the repository does not exist. Only `cut` creates one.
        KeysError: there are no keys.
    """
    return _with_keys(existing_repository(repository, brand), keys, brand)


def _with_keys(directory: Path, keys: Path | None, brand: str) -> CommandRepository:
    """Open a repository for signing, and connect it to the checkout and to the running command.

    When the command ends, its changes are copied to the servers from which machines read, and the
    repository's public URL is checked.

    Before a change, the repository needs some answers from the *checkout*, the git work tree in
    which the command runs. `PublishingCheckout` has a callback for each:

        gates        the rules that the checkout's files set for each channel
        obstacle     why those rules must not be published, such as uncommitted edits, or ""
        seen_states  the states that the repository is known to have reached, to detect an old copy
        facts        the test results and regressions of a published release. If 402.0.0 is paused,
                     machines get 401.0.0 instead, so the rules ask about 401.0.0
    """
    key_directory = open_keys(keys, brand)
    store = Store(directory)
    checkout = open_checkout(repo_root(), brand)
    write_pages = _page_writer(directory, brand)

    def on_publish(state: State) -> None:
        """Note the new state on this host, so that an old copy is recognised, and write pages."""
        last_seen.remember(store, state)
        if not store.is_bucket:
            clean_guard.protect(directory)  # Keep `git clean` from deleting the repository.
        write_pages(state)

    def facts(channel: str, offer: Offer) -> ReleaseFacts:
        return facts_in_emergency(opened, checkout, channel, offer)

    publisher = PublishingCheckout(
        gates=cache(lambda: checkout_gates(key_directory.keyring, load_brand(brand_dir(brand)))),
        obstacle=cache(lambda: checkout.why_not_current() or _uncommitted_rules(checkout)),
        seen_states=lambda: [*last_seen.remembered(store), *checkout.seen_states()],
        facts=facts,
    )
    opened = CommandRepository(directory, key_directory, on_publish, publisher)
    opened.store.on_wait = log
    if context := click.get_current_context(silent=True):
        # Python's garbage collector would walk the metadata of all releases again and again.
        # Make it run rarely until the command ends.
        context.call_on_close(partial(_resume_collector, gc.get_threshold()))
        gc.set_threshold(_GC_THRESHOLD)
        opened.dry_run = bool(context.params.get("dry_run"))
        context.call_on_close(partial(opened.deliver_at_exit, context.params))
    return opened


def _resume_collector(thresholds: tuple[int, int, int]) -> None:
    """Restore the garbage collector's thresholds, without causing a long collection at once."""
    gc.freeze()
    gc.unfreeze()  # All objects are now in the oldest generation, without having been walked.
    gc.set_threshold(*thresholds)


def _uncommitted_rules(checkout: Checkout) -> str:
    """Return "has not committed FILE" if a file that may change channel rules is uncommitted.

    Those files are the brand's directory and tests/checks.toml. Return "" if all are committed, or
    if the tree has no commit yet. `checkout.built` is the git tree from which releases are built.
    """
    places = (f"{BRANDS / checkout.brand}/", "tests/checks.toml")
    changed = checkout.built.uncommitted() if checkout.built.resolve("HEAD") else ()
    return next((f"has not committed {name}" for name in changed if name.startswith(places)), "")


def existing_repository(given: Path | None, brand: str) -> Path:
    """Return the directory of an existing repository.

    Raises:
        RepositoryError: nothing has been published there.
    """
    directory = repository_dir(given, brand)
    if Store(directory).exists():
        if place := Store(directory).moved_to():
            click.echo(f"warning: {directory} is an old copy; it has moved to {place}", err=True)
        return directory
    default = repo_root() / REPOSITORY
    other = f"there is one in {shell_path(default)}; or " if Store(default).exists() else ""
    raise RepositoryError(
        f"no repository in {directory}",
        f"{other}create one with {FIRST_CUT}",
        command="./strake cut alpha",
    )


def source_location(given: str | None, brand: str) -> str:
    """Return the URL or the absolute path of a repository or an OCI export to read.

    Raises:
        RepositoryError: the directory holds neither.
    """
    if given and trust.is_url(given):
        return given.rstrip("/")
    if given and is_bucket(given):
        return str(existing_repository(path_at(given), brand))
    directory = resolve_from_caller(Path(given)) if given else None
    if directory is None or not trust.Source.at(str(directory)).is_export:
        directory = existing_repository(directory, brand)
    return str(directory.resolve())


def open_or_create_repository(
    repository: Path | None, keys: Path | None, brand: str
) -> CommandRepository:
    """Open the repository for a cut. The directory may be empty or missing.

    Raises:
        RepositoryError: the directory contains other files, or its timestamp metadata is missing.
        KeysError: there are no keys.
    """
    return _with_keys(writable_store(repository, brand).directory, keys, brand)


def writable_store(repository: Path | None, brand: str) -> Store:
    """Return a repository that may be empty or missing. A bucket is probed before any long work.

    Raises:
        RepositoryError: it contains other files, or its timestamp metadata is missing.
        BucketError: the bucket is not writable, or ignores conditional writes.
    """
    store = Store(repository_dir(repository, brand))
    if not store.exists() and (other := store.foreign_entry()):
        raise RepositoryError(
            f"{store.directory} is not a repository: it contains {other}",
            "pass an empty directory or an existing repository to --repository",
        )
    store.refuse_moved()
    store.probe()
    return store


def _page_writer(directory: Path, brand: str) -> Callable[[State], None]:
    """Return a callback that writes the repository's web pages.

    A failure is only a warning, because it must not undo the publication.
    """

    def write(state: State) -> None:
        try:
            theme = face.load(brand_dir(brand))
            formats = {row.name: row for row in table.load(repo_root() / FORMATS_FILE)}
            store = Store(directory)
            with store.indexed():
                site.write(store, state, theme, formats, read_slot)
        except (StrakeError, OSError) as error:
            click.echo(f"warning: the pages in {directory} are not up to date: {error}", err=True)

    return write


def pinned_root(given: Path | None, keys: Path | None, brand: str) -> bytes:
    """Return the trusted TUF root: the given file, or the newest fully signed root."""
    if given is not None:
        return given.read_bytes()
    return open_keys(keys, brand).complete_roots()[-1].to_bytes()


def prompt_secret(what: str) -> str:
    """Prompt for a secret without echoing it."""
    return str(click.prompt(what, hide_input=True, err=True))


def now() -> datetime.datetime:
    """Return the current time in UTC."""
    return datetime.datetime.now(datetime.UTC)
