"""Install a brand's locked packages as a trial, and record in install.lock what their scripts do.

A build runs the packages' maintainer scripts only once, so it cannot tell whether their result is
reproducible. The `lock` command therefore runs them twice, the second time with another date and
other IDs. A file that differs is usually a key or an identity, which all machines would share.

The second installation also has another host name, and `lock` names the files that contain it.

The result of an installation is a *layer*: the files that it adds to the base image. Layers are
cached in the store, so the next build, or the next lock of the same packages, installs nothing.
"""

import re
import shutil
import tempfile
from collections.abc import Collection, Iterable, Iterator, Mapping
from dataclasses import dataclass, replace
from fnmatch import fnmatchcase
from pathlib import Path

from release.branding.brand.resolution import BrandPackagesError
from services.lib import files
from services.lib.release import architectures
from services.lib.text import textfile
from services.lib.text.plural import counted
from tools import install_lock, package_settings
from tools.brand import Brand
from tools.debian import commands, local_files
from tools.debian import lock as locks
from tools.debian.lock import NATIVE, Lock
from tools.image.rootfs import installed, overlays, presets, sysusers
from tools.image.rootfs.installed import Installed
from tools.image.rootfs.units import SYSTEM
from tools.image.tree import layers
from tools.image.tree.nodes import Node
from tools.install import rules, script_inputs, select_step, step
from tools.install_lock import InstallLock
from tools.sandbox.step import StepSpec

_MAX_LISTED = 12
_BASE_CONFIG = ("tree.toml", "overlay/etc", "overlay/usr/lib/sysusers.d")
_METAL_ACCOUNTS = Path("os/metal/overlay/usr/lib/sysusers.d")
_HELPERS = {
    "etc/logrotate.d": ("logrotate", "the logs of {} grow without limit"),
    "etc/cron.d": ("cron", "the periodic jobs of {} do not run"),
    "etc/unbound": ("dns-root-data", "{} has no trust anchor, and does not start"),
}
"""Directories whose files need a helper package, each with that package and a warning.

Debian installs these helpers by default, so packages use them without depending on them.
"""
_HOST = step.OTHER_HOST.encode()
_SYSTEMD_TEST = b"/run/systemd/system"
"""A cron job that mentions this directory does nothing under systemd, and so needs no cron.

Its package has a timer for the same work.
"""


def record(
    root: Path,
    store: Path,
    brand: Brand,
    resolved: Mapping[str, Lock],
    replaced: Iterable[str],
) -> list[str]:
    """Try the locks of each architecture, and write install.lock. Return notes for the vendor.

    `resolved` has the brand's package lock for each architecture. `replaced` names the base's
    packages that are left out of the image, because one of the brand's packages conflicts.

    Raises:
        StrakeError: the installation fails, or gives another result each time.
    """
    path = brand.directory / install_lock.FILE
    before = install_lock.load(path)
    ids = replace(before, replaced=tuple(sorted(replaced)))
    ids = ids.with_fixed(*_defined_by_hand(brand))
    privileged: set[str] = set()
    notes: list[str] = []
    for architecture in resolved:
        trial = Trial(root, store, brand, resolved, architecture)
        layer, ids = trial.run(ids)
        privileged.update(layer.privileged)
        notes += _notes(root, brand, layer)
        notes += with_hostname(layer, trial.replaced)
    ids = replace(ids, privileged=tuple(sorted(privileged)))
    if ids != before:
        files.write(path, install_lock.dump(ids).encode())
    return [*_changes(before, ids), *dict.fromkeys(notes)]


@dataclass(frozen=True, slots=True)
class Trial:
    """The installation for one architecture."""

    root: Path
    store: Path
    brand: Brand
    resolved: Mapping[str, Lock]
    architecture: str

    def run(self, ids: InstallLock) -> tuple[Installed, InstallLock]:
        """Install twice, and compare. Raises StrakeError.

        Return the files that the installation adds, and `ids` extended by its new accounts.

        The first installation reveals which accounts the packages create. Each new account then
        gets a permanent ID, or the ID that it has in the metal flavor, and the second installation
        uses those IDs. So a file that contains a new UID differs between the two, although it is
        reproducible. If there is such a file, the first installation is repeated with the permanent
        IDs before the comparison.
        """
        first = self._install(ids, vary=False)
        users = [user.name for user, _ in first.report.users]
        groups = first.report.groups
        uids, gids = _metal_ids(self.root)
        with_new = ids.with_fixed(
            {name: uids[name] for name in users if name in uids},
            {name: gids[name] for name in groups if name in gids},
        ).with_new(users, groups)
        second = self._install(with_new, vary=True)
        different = self._differences(first, second)
        has_new_ids = with_new != ids
        if has_new_ids and any(_contains_new_id(second, path, ids, with_new) for path in different):
            first = self._install(with_new, vary=False)
        if different := self._differences(first, second):
            raise _unrepeatable(different)
        return second, with_new

    @property
    def replaced(self) -> set[str]:
        """The paths of the overlay's files. They overwrite whatever the scripts have put there.

        This is unrelated to `InstallLock.replaced`, which names packages.
        """
        return {node.path for node in self._overlay() if node.blob}

    def _overlay(self) -> list[Node]:
        architecture = architectures.DEFAULT if self.architecture == NATIVE else architectures.ARM64
        return overlays.read(self.brand.directory, self.brand.overlay, architecture, "brand")

    def _differences(self, first: Installed, second: Installed) -> list[str]:
        paths = (first.nodes.keys() | second.nodes.keys()) - self.replaced
        return sorted(
            path for path in paths if differs(first.nodes.get(path), second.nodes.get(path))
        )

    def _install(self, ids: InstallLock, *, vary: bool) -> Installed:
        """Install the packages, or reuse a cached result. Leave out the `[[first_boot]]` files.

        `vary` gives the scripts the conditions of the second installation, such as another date.
        """
        with tempfile.TemporaryDirectory(prefix="strake-trial-") as name:
            spec = self._spec(Path(name), ids, vary=vary)
            for package in self.resolved[self.architecture].packages:
                if package.local_path:
                    copy = spec.inputs[local_files.INPUT] / package.local_path
                    copy.symlink_to((self.brand.directory / package.local_path).absolute())
            result = step.result(spec, self.store, lambda _: None)
        return installed.load(result).without(self.brand.first_boot)

    def _spec(self, work: Path, ids: InstallLock, *, vary: bool) -> StepSpec:
        """Write the inputs of the installation step below `work`, and return the step's spec.

        The step is `tools.install.step`, which Pants runs in a real build. It gets the same inputs
        here. The caller adds the links to the brand's own .deb files.
        """
        base = locks.load(commands.lock_path(self.root, self.architecture))
        own = self.resolved[self.architecture]
        # For each package set that the step reads, the lock that has it. The tools must be first.
        sets = {step.TOOLS: own, step.IMAGE: base, step.BRAND: own}
        if self.architecture != NATIVE:  # The emulator runs on the host's architecture.
            sets[step.EMULATOR] = self.resolved[NATIVE]
        for name, lock in sets.items():
            (work / f"{name}.json").write_text(locks.dump_packages(lock.subset(name)))
        inputs = {name: work / name for name in ("install", "base-config", local_files.INPUT)}
        shutil.copytree(
            self.root / rules.DIRECTORY, inputs["install"], copy_function=shutil.copyfile
        )
        for name in _BASE_CONFIG:
            source = self.root / "os/rootfs" / name
            copy = inputs["base-config"] / name
            copy.parent.mkdir(parents=True, exist_ok=True)
            if source.is_dir():
                shutil.copytree(source, copy)
            else:
                shutil.copy(source, copy)
        (inputs[local_files.INPUT] / package_settings.DIRECTORY).mkdir(parents=True)
        if (answers := self.brand.directory / step.DEBCONF).exists():
            shutil.copy(answers, inputs[local_files.INPUT] / step.DEBCONF)
        text = install_lock.dump(ids)
        (inputs[local_files.INPUT] / install_lock.FILE).write_text(text)
        shipped = own.subset(step.BRAND)
        local_files.add_to_store(shipped, self.brand.directory, self.store)
        inputs[script_inputs.INPUT] = work / script_inputs.INPUT
        selected = select_step.select(self._overlay(), shipped, inputs["install"], self.store)
        script_inputs.write(selected, inputs[script_inputs.INPUT])
        tools, *debs = (work / f"{name}.json" for name in sets)
        return StepSpec(
            name="trial",
            program=step.__name__,
            tools=tools,
            debs=tuple(debs),
            inputs=inputs,
            params={"vary": vary},
            epoch=max(lock.dates.get(name, lock.epoch) for name, lock in sets.items()),
            out=work / "out",
        )


def _contains_new_id(layer: Installed, path: str, old: InstallLock, new: InstallLock) -> bool:
    """Return whether a file contains, in decimal, a UID or GID that is in `new` but not `old`."""
    old_ids = {*old.users.values(), *old.groups.values()}
    added_ids = {*new.users.values(), *new.groups.values()} - old_ids
    node = layer.nodes.get(path)
    data = node.blob.read() if node and node.blob else b""
    return any(b"%d" % number in data for number in added_ids)


def differs(first: Node | None, second: Node | None) -> bool:
    """Return whether the two installations made a file differently, apart from the host name.

    `first` and `second` are the file in each installation, or None where it is missing. If the
    second file contains the host name, the lines with that name are ignored. Each of its other
    lines must then occur in the first file.
    """
    if first and first.blob and second and second.blob and _has_hostname(second):
        lines = {line for line in second.blob.read().splitlines() if _HOST not in line}
        return not lines <= set(first.blob.read().splitlines())
    return _signature(first) != _signature(second)


def with_hostname(second: Installed, replaced: Collection[str]) -> Iterator[str]:
    """Yield a note if the image would have files with the host name of the build.

    A real build's host name is localhost, a word that many files contain anyway. So such files are
    found in the `second` installation, which has a distinctive host name. The paths in `replaced`
    are skipped, because the brand's overlay overwrites them.
    """
    found = [
        f"/{path}"
        for path, node in sorted(second.nodes.items())
        if path not in replaced and _has_hostname(node)
    ]
    if found:
        yield (
            f"these files call every machine localhost: {', '.join(found)}; put your own into the"
            " overlay, or list them in a [[first_boot]] table of brand.toml"
        )


def _has_hostname(node: Node) -> bool:
    """Return whether a script may have written the second installation's host name into a file."""
    is_generated = node.origin == installed.SCRIPTS or node.path.startswith(("etc/", "var/"))
    return is_generated and node.blob is not None and _HOST in node.blob.read()


def _signature(node: Node | None) -> tuple[object, ...]:
    return (*layers.signature(node), node.owner) if node else ()


def _unrepeatable(paths: list[str]) -> BrandPackagesError:
    lines = [f"\n  /{path}" for path in paths[:_MAX_LISTED]]
    if len(paths) > _MAX_LISTED:
        lines.append(f"\n  and {len(paths) - _MAX_LISTED} more")
    return BrandPackagesError(
        f"the packages' scripts make {counted(len(paths), 'file')} again at each installation,"
        f" as they do with keys and databases:{''.join(lines)}",
        "all machines would share them; list them in a [[first_boot]] table of brand.toml, with a"
        " command that makes them on each machine",
    )


def _defined_by_hand(brand: Brand) -> tuple[dict[str, int], dict[str, int]]:
    """Return the UIDs and GIDs in the brand's own sysusers.d files and in its Containerfile.

    The directories dist, extensions and images are skipped, since their files are not part of the
    root file system.
    """
    paths = [
        path
        for path in sorted(brand.directory.rglob("*.conf"))
        if "sysusers" in str(path.relative_to(brand.directory))
        and path.relative_to(brand.directory).parts[0] not in ("dist", "extensions", "images")
    ]
    paths += brand.directory.glob("Containerfile")
    return sysusers.fixed_ids("\n".join(map(textfile.read, paths)))


def _metal_ids(root: Path) -> tuple[dict[str, int], dict[str, int]]:
    return sysusers.fixed_ids(
        "\n".join(map(textfile.read, (root / _METAL_ACCOUNTS).glob("*.conf")))
    )


def _changes(before: InstallLock, after: InstallLock) -> Iterator[str]:
    for name in sorted(set(after.replaced) - set(before.replaced)):
        yield f"{name} is left out of the image, because one of your packages replaces it"
    users = [f"{name} ({uid})" for name, uid in after.users.items() if name not in before.users]
    if users:
        yield f"new users in {install_lock.FILE}: {', '.join(users)}"
    if privileged := sorted(set(after.privileged) - set(before.privileged)):
        yield f"these programs run with privileges, as on Debian: {', '.join(privileged)}"


def _notes(root: Path, brand: Brand, layer: Installed) -> Iterator[str]:
    if idle := _not_enabled(root, brand, layer.report.enabled):
        path = f"overlay/{SYSTEM.presets}/05-{brand.id}.preset"
        lines = "".join(f"\n  enable {unit}" for unit in idle)
        yield f"Debian would enable these units, but no preset does; choose in {path}:{lines}"
    yield from missing_helpers(layer)


def missing_helpers(layer: Installed) -> Iterator[str]:
    """Yield a note for each package that the layer's packages rely on without a dependency."""
    for folder, (helper, effect) in _HELPERS.items():
        found = [node for path, node in layer.nodes.items() if path.startswith(f"{folder}/")]
        if helper == "cron":
            found = [node for node in found if node.blob and _SYSTEMD_TEST not in node.blob.read()]
        dependents = {node.origin for node in found}
        dependents &= set(layer.report.packages)
        if dependents and helper not in layer.report.packages:
            yield f"without the package {helper}, {effect.format(', '.join(sorted(dependents)))}"


def _not_enabled(root: Path, brand: Brand, units: Iterable[str]) -> list[str]:
    """Return those of the units for which neither the brand nor the base has made a choice.

    A preset that matches a unit is a choice, whether it enables or disables the unit. The catch-all
    `disable *` is not. A `systemctl` command for the unit in the brand's Containerfile is a choice
    too.
    """
    folders = [root / "os/rootfs/overlay", *filter(None, [brand.overlay])]
    paths = [path for folder in folders for path in (folder / SYSTEM.presets).glob("*.preset")]
    rules_of_presets = presets.parse_presets({path.name: textfile.read(path) for path in paths})
    choices = [rule for rule in rules_of_presets if (rule.action, rule.pattern) != ("disable", "*")]
    script = "".join(map(textfile.read, brand.directory.glob("Containerfile")))

    def has_preset(unit: str) -> bool:
        return any(
            fnmatchcase(name, rule.pattern)
            for rule in choices
            for name in (unit, presets.template(unit))
        )

    def has_command(unit: str) -> bool:
        name = re.escape(unit.removesuffix(".service"))
        return re.search(rf"systemctl .*\b{name}\b", script) is not None

    return [unit for unit in units if not has_preset(unit) and not has_command(unit)]
