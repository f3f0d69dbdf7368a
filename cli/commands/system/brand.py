"""`./strake brand`: rebrand the system with a vendor's name, logo, keys and packages."""

import json
import shlex
import sys
from collections.abc import Callable, Iterable
from functools import wraps
from pathlib import Path
from typing import TypeVar, cast

import click

from cli.builds import run_build
from cli.groups import SubcommandGroup
from cli.hints import shell_path, suggest
from cli.options.completers import complete_brands
from cli.options.images import image_choice, image_options
from cli.options.key_services import service_option, service_uri, uri_option
from cli.options.release_options import brand_dir, now
from cli.paths import assembled_product, with_product_paths
from cli.progress.builds import log, spinner
from release.branding.brand import (
    allow_internal_names,
    create,
    find_inconsistencies,
    find_traces,
    holds,
    lock_packages,
    migration,
    replace_test_key,
)
from release.branding.brand.hold_check import HoldCheck
from release.branding.brand.packages import load_brand_lock
from release.branding.brand.secureboot_service import KEY_NAME, use_service_key
from release.contents import notes, written_notes
from release.contents.artifacts import artifact_set
from release.contents.drivers import lock as module_lock
from release.signing.keys.service import ServiceUri
from release.source_tree.git import WorkTree
from release.source_tree.versions import load
from release.workflows.sources.brand_lock import lock_brand_sources
from services.lib.text import textfile
from services.lib.text.plural import counted
from tools.brand import Brand, load_brand
from tools.debian.catalogue import Catalogue
from tools.debian.lock import LockedPackage, changes
from tools.workspace import repo_root, store_dir

_Command = TypeVar("_Command", bound=Callable[..., object])


@click.group(cls=SubcommandGroup)
def brand() -> None:
    """Rebrand the system. All files of a brand are in os/brands/NAME.

    \b
    ./strake brand new acme                 create editable name, logo, texts, keys and units
    ./strake brand lock acme                resolve and lock the brand's extra packages
    ./strake build os/brands/acme:image     build its image
    ./strake brand check acme               check that no trace of the base brand is left
    ./strake brand secure-boot acme         generate a Secure Boot key, which git ignores
    ./strake cut alpha --brand acme         release it
    """


@brand.command()
@click.argument("name")
@click.option("--title", default="", help="Display name, such as 'Acme OS'.")
@click.option("--domain", default="", help="Domain for its URLs, such as acme.example.org.")
@image_options
def new(
    name: str,
    title: str,
    domain: str,
    listed_flavors: tuple[str, ...],
    formats: tuple[str, ...],
) -> None:
    """Create a brand in os/brands/NAME.

    \b
    ./strake brand new acme --title "Acme OS" --domain acme.example.org
    ./strake brand new acme --format qcow2 --format iso
    ./strake brand new acme --flavor metal --flavor lean
    """
    if assembled_product():
        raise click.UsageError("a product has exactly one brand; create a new product instead")
    root = repo_root()
    images = image_choice(listed_flavors, formats)
    created = create(root, name, title, domain, images)
    path = created.directory.relative_to(root)
    click.echo(f"created {created.name} in {path}")
    click.echo(f"edit {path}/brand.toml; {_commit_hint(created, f'Add {created.name}')}")
    suggest(
        "releases are signed with test keys until you generate your own",
        command=f"./strake keys init --generate --brand {name}",
    )


def _brand_argument(function: _Command) -> _Command:
    """Add NAME and `--brand NAME` to a command, and pass it the loaded brand as `selected`."""

    @wraps(function)
    def wrapper(name: str | None, brand: str | None, **options: object) -> object:
        if (brand_id := name or brand) is None:
            raise click.UsageError("missing the brand's NAME")
        return function(selected=load_brand(brand_dir(brand_id)), **options)

    option = click.option(
        "--brand",
        envvar="STRAKE_BRAND",
        shell_complete=complete_brands,
        help="Alternative to NAME.",
    )
    argument = click.argument("name", required=False, shell_complete=complete_brands)
    return cast(_Command, argument(option(wrapper)))


@brand.command("secure-boot")
@_brand_argument
@service_option
@uri_option
@click.option(
    "--replace", is_flag=True, help="Replace the brand's own key and certificate with the new key."
)
def secure_boot(selected: Brand, service: str | None, uri: str | None, replace: bool) -> None:
    """Generate a Secure Boot key for brand NAME.

    The key signs the brand's unified kernel images (UKIs). Beta and stable releases require it in
    place of the test key. It is stored in the brand's trust/private, which git and builds ignore.
    To use a key on a hardware token or in an environment variable instead, set its URI in [keys] of
    brand.toml. The URIs are the same as for ./strake keys.

    With --service PREFIX, the key is PREFIX-secure-boot in a key service, and the service signs its
    certificate. To keep the current key and its certificate, import the key into a service
    yourself, and pass its --uri.
    """
    if service is not None and uri is not None:
        raise click.UsageError("choose one of --service and --uri")
    if service is not None or uri is not None:
        place = service_uri(service or uri or "", selected.directory)
        key = place.named(KEY_NAME) if service else place
        _use_service(selected, key, create=bool(service), replace=replace)
        return
    if replace:
        raise click.UsageError("--replace needs --service or --uri")
    root = repo_root()
    path = replace_test_key(selected, now())
    certificate = load_brand(selected.directory).keys.secure_boot_certificate.relative_to(root)
    click.echo(with_product_paths(f"the private key is in {path}: keep a copy in a safe place"))
    click.echo(with_product_paths(f"enrol this certificate in the firmware: {certificate}"))
    click.echo(_commit_hint(selected, f"Add a Secure Boot key for {selected.name}"))


def _use_service(selected: Brand, uri: ServiceUri, *, create: bool, replace: bool) -> None:
    move = use_service_key(selected, uri, now(), create=create, replace=replace)
    click.echo(f"{'created the' if move.is_new_key else 'adopted the existing'} key {move.uri}")
    path = load_brand(selected.directory).keys.secure_boot_certificate.relative_to(repo_root())
    if move.is_new_certificate:
        click.echo(with_product_paths(f"enrol this certificate in the firmware: {path}"))
    else:
        click.echo(with_product_paths(f"it is the key of {path}, so machines need no change"))
    if move.replaced:
        click.echo(
            f"warning: machines that trust only {move.replaced.name} cannot boot the next release, "
            "and their TPM will not unlock encrypted disks for it; prepare them before you cut",
            err=True,
        )
    click.echo(_commit_hint(selected, f"Keep the Secure Boot key of {selected.name} in a service"))


@brand.command()
@_brand_argument
@click.option(
    "--keep-versions",
    is_flag=True,
    help="Only add and remove packages. All others keep their versions.",
)
def lock(selected: Brand, keep_versions: bool) -> None:
    """Resolve the packages that brand NAME adds to the image, and write its packages.lock.

    The packages are also installed once, as a test. The users and groups that they create get fixed
    IDs in install.lock, and the command names those of their services that no systemd preset
    enables.

    A brand from an earlier version of Strake is migrated: its settings move from BUILD to
    brand.toml.
    """
    lock_brand(selected, keep_versions=keep_versions)


def lock_brand(selected: Brand, *, as_json: bool = False, keep_versions: bool = False) -> None:
    """Resolve and lock a brand's packages, and print the changes.

    There are two locks: one for the packages in the image, and one for those that build the brand's
    kernel modules. A *hold* in holds.toml keeps a package at its version. If the new locks would
    break a hold, `relocking` restores the old ones and fails.
    """
    migrated = migration.migrate(selected)
    for line in migrated:
        click.echo(f"note: {line}", err=True)
    selected = load_brand(selected.directory)
    before = load_brand_lock(selected)
    modules_before = module_lock.load(selected)
    hold_check = HoldCheck(repo_root(), log, assembled_product(), selected.directory.name)
    all_holds = hold_check.load()
    for hold in all_holds:
        click.echo(f"note: {hold}", err=True)

    def held(catalogue: Catalogue) -> Iterable[LockedPackage]:
        """Return the packages in the kernel modules' lock that must keep their versions."""
        locked = modules_before.packages
        return locked if keep_versions else holds.kept(all_holds, locked, catalogue)

    notes: list[str] = []
    with hold_check.relocking(), spinner("resolving the packages, and test-installing them"):
        modules_after, module_warnings = module_lock.update(
            repo_root(), store_dir(), selected, held
        )
        after = lock_packages(
            repo_root(), store_dir(), selected, notes.append, keep_versions, all_holds
        )
        warnings = lock_brand_sources(repo_root(), store_dir(), selected.directory, after)
    for line in (*warnings, *module_warnings):
        click.echo(f"warning: {line}", err=True)
    changed = [
        str(change) for change in (*changes(before, after), *changes(modules_before, modules_after))
    ]
    count = len(after.packages) + len(modules_after.packages)
    if as_json:
        click.echo(json.dumps({"packages": count, "changes": changed, "notes": notes}, indent=2))
        return
    for line in changed:
        click.echo(line)
    for line in notes:
        click.echo(f"note: {line}", err=True)
    click.echo(f"{count} packages of {selected.name} are locked, {len(changed)} changed")
    if migrated or (after, modules_after) != (before, modules_before):
        click.echo(_commit_hint(selected, f"Lock the packages of {selected.name}"))


@brand.command()
@_brand_argument
def check(selected: Brand) -> None:
    """Build brand NAME and check that no trace of the base brand is left.

    If brand.toml disagrees with the brand's other files, lists the problems and builds nothing.
    Otherwise, builds every image, which can take many minutes, and searches it and its artifacts
    for the words in [clean] of brand.toml. Exits with status 1 if it finds a problem.
    """
    root = repo_root()
    mismatches = find_inconsistencies(root, selected)
    for line in mismatches:
        click.echo(line)
    _exit_if_any(len(mismatches), selected)
    click.echo(f"building the images of {selected.name}, which can take many minutes", err=True)
    built = artifact_set(root, selected, load(root).version)
    # Names that programs depend on, such as /usr/lib/strake, do not count as traces.
    clean = allow_internal_names(selected.clean, root)
    traces: set[str] = set()
    for variant in selected.variants:
        tree = built.addresses[variant.role("tree")]
        image = built.addresses[variant.image_role]
        run_build(tree, image)
        # root.slot is a file system image, which stores a path as separate names. A search would
        # miss paths in it, so root.tar, which has the same files, is searched instead.
        outputs = set(_output_dir(root, image).iterdir()) - {_output_dir(root, image) / "root.slot"}
        search = find_traces(clean, _output_dir(root, tree) / "root.tar", outputs)
        for note in search.notes():
            click.echo(note, err=True)
        for trace in map(str, search.traces):
            if trace not in traces:
                traces.add(trace)
                click.echo(trace)
    _exit_if_any(len(traces), selected)
    words = ", ".join(selected.clean.words) or "anything, because [clean] lists no words"
    click.echo(f"{selected.name} has no trace of {words}")


@brand.command("migrate-notes")
@_brand_argument
def migrate_notes(selected: Brand) -> None:
    """Replace the brand's release-notes.md by the directory release-notes.

    The text that no release has yet becomes the first file there. Released text stays in the git
    history, from where the channels that have not had it still get it.
    """
    single = selected.directory / written_notes.SINGLE_FILE
    if not single.exists():
        click.echo(f"nothing to do: {selected.name} has no {single.name}")
        return
    tree = WorkTree(repo_root())
    tree.require_full_history()
    # The unreleased text is what has been added to the file since the commit of the newest release.
    last_cut, _ = next(notes.cuts(tree, selected), ("", None))
    released = notes.written_files(tree, selected, last_cut) if last_cut else {}
    text = written_notes.publishable(textfile.read(single))
    if unreleased := written_notes.added_part(released.get(single.name, ""), text):
        note = selected.directory / written_notes.DIRECTORY / "migrated.md"
        note.parent.mkdir(exist_ok=True)
        with note.open("a", encoding="utf-8") as file:
            file.write(f"{unreleased}\n")
        click.echo(f"moved the unreleased text to {note.relative_to(selected.directory)}")
    single.unlink()
    click.echo(f"removed {single.name}")
    click.echo(_commit_hint(selected, "Keep one file for each release note"), err=True)


def _exit_if_any(problems: int, selected: Brand) -> None:
    if problems:
        click.echo(f"error: {counted(problems, 'problem')} in {selected.name}", err=True)
        sys.exit(1)


def _commit_hint(selected: Brand, message: str) -> str:
    """Return a hint with the git command that commits the brand's files."""
    path = shell_path(assembled_product() or selected.directory)
    return f"then: git add {path} && git commit -m {shlex.quote(message)}"


def _output_dir(root: Path, address: str) -> Path:
    folder, _, target = address.partition(":")
    return root / "dist" / folder.replace("/", ".") / target
