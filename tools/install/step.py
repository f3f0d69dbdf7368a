"""Build step that installs a brand's packages, and writes the result as a layer.

    python3 -m tools.install.step --store DIR --spec step.json

Unlike other build steps, this one runs on the host, because dpkg needs a sandbox, and one sandbox
cannot start another. The packages' scripts run only in the scratch root, which has no host files.

Tools: the brand's set `brand-tools`. Debs: the sets `image` and `brand`, and for arm64 also
`brand-emulator`. Inputs: `install` (os/packages/install), `package-files` (the brand's install.lock
and .deb files), `base-config` (tree.toml, and the overlay's /etc and sysusers.d) and
`script-inputs` (the files of the brand's overlay that the packages' scripts read).

With the parameter `vary`, the scripts get other account IDs, another date and another host name.
The lock command compares an installation with `vary` and one without, to find the files that depend
on these values.

Outputs: layer.tar and its index layer.json, and report.json with the new accounts and the units
that the scripts have enabled.
"""

from __future__ import annotations

import argparse
import json
import os
import shutil
import sys
import time
from collections.abc import Callable, Iterable, Mapping
from dataclasses import dataclass, replace
from pathlib import Path

from services.lib.errors import StrakeError
from services.lib.text import textfile
from services.lib.text.plural import counted
from tools import install_lock
from tools.debian import fetch, local_files, lock
from tools.debian.deb import Deb
from tools.image.rootfs import apply, config, first_boot, installed, licences, sysusers
from tools.image.rootfs.installed import Installed
from tools.image.tree import debs, merge
from tools.image.tree.nodes import Kind, Node, content, directory, file, from_directory, symlink
from tools.install import choice, layer, results, rules, script_inputs
from tools.install.scratch import Emulator, ScratchRoot
from tools.sandbox.step import StepSpec, reporter

IMAGE = "image"
BRAND = "brand"
TOOLS = "brand-tools"
EMULATOR = "brand-emulator"
DEBCONF = "packages/debconf.txt"
"""The brand's answers to the questions of its packages."""
OTHER_HOST = "host-of-the-build"
"""The host name with `vary`. Otherwise it is localhost."""
_DIRECTORIES = (
    *("dev", "opt", "proc", "run/lock", "srv", "var/mail", "var/opt"),
    *(f"usr/local/{name}" for name in ("bin", "etc", "lib", "sbin", "share")),
)
_LINKS = {"var/run": "/run", "var/lock": "/run/lock", "var/spool/mail": "../mail"}
"""These directories and links are what the postinst script of base-files would create."""
_NO_STUB_RESOLVER = file(
    "usr/lib/systemd/resolved.conf.d/50-dns-server.conf",
    b"# The image has a DNS server that needs port 53.\n[Resolve]\nDNSStubListener=no\n",
    installed.SCRIPTS,
)
_DNSMASQ_UPSTREAM = file(
    "usr/lib/tmpfiles.d/dnsmasq-upstream.conf",
    b"# dnsmasq forwards queries to the servers that systemd-resolved knows.\n"
    b"L /run/dnsmasq/resolv.conf - - - - /run/systemd/resolve/resolv.conf\n",
    installed.SCRIPTS,
)
_TOMORROW = "AHEAD-24"
"""A value of TZ that is 24 hours ahead of UTC, so that scripts see another date."""
_UNUSUAL_IDS = (119, 120, 121, 997, 998, 999)
"""The IDs that adduser, useradd and systemd-sysusers would give to the first new accounts.

With `vary`, dummy accounts occupy these IDs, so that the packages' accounts get other ones.
"""


@dataclass(frozen=True, slots=True)
class _Packages:
    """A step's packages.

    Attributes:
        sets: the names of the packages in each set.
        paths, controls: the .deb file and the control fields of each package.
        own: the packages that do not come from Debian.
    """

    sets: Mapping[str, tuple[str, ...]]
    paths: Mapping[str, Path]
    controls: Mapping[str, Mapping[str, str]]
    own: frozenset[str]

    def read(self, names: Iterable[str], spool: Path) -> list[merge.Package]:
        versions = {name: fields["version"] for name, fields in self.controls.items()}
        chosen = {name: self.paths[name] for name in names}
        return debs.read_all(chosen, versions, spool, len(os.sched_getaffinity(0)))


def build(spec: StepSpec, store: Path, log: Callable[[str], None]) -> None:
    """Write the outputs. Raises StrakeError."""
    shutil.copytree(result(spec, store, log), spec.out, dirs_exist_ok=True)


def result(spec: StepSpec, store: Path, log: Callable[[str], None]) -> Path:
    """Return a directory of the store that has the outputs. Raises StrakeError."""
    packages = _fetch(spec, store)

    def install(work: Path, out: Path) -> None:
        installed.write(_install(spec, packages, work, log), out, spec.epoch)

    return results.find_or_make(store, _key(spec, packages), install)


def _key(spec: StepSpec, packages: _Packages) -> str:
    """Return a digest of all that the outputs depend on. A package's file is named by its hash."""
    package_files = spec.inputs["package-files"]
    ids = install_lock.load(package_files / install_lock.FILE)
    file_names_by_set = {
        set_name: [packages.paths[package].name for package in members]
        for set_name, members in packages.sets.items()
    }
    facts = (
        file_names_by_set,
        sorted(packages.own),
        # The lock's list of privileged files has no effect on the installation.
        install_lock.dump(replace(ids, privileged=())),
        bool(spec.params.get("vary")),
        spec.epoch,
    )
    inputs = (
        spec.inputs["install"],
        spec.inputs["base-config"],
        _selected(spec),
        package_files / DEBCONF,
    )
    return results.key(json.dumps(facts, sort_keys=True), inputs, Path(__file__))


def _selected(spec: StepSpec) -> Path:
    """Return the directory with the script inputs, which `select_step` has written."""
    (selected,) = (path for name, path in spec.inputs.items() if name.endswith(script_inputs.INPUT))
    return selected


def _fetch(spec: StepSpec, store: Path) -> _Packages:
    sets = {path.stem: lock.load_packages(path) for path in (spec.tools, *spec.debs)}
    locked = {package.name: package for packages in sets.values() for package in packages}
    local_files.add_to_store(locked.values(), spec.inputs["package-files"], store)
    paths = fetch.ensure(locked.values(), store)
    own = frozenset(name for name, package in locked.items() if not package.is_debian)
    return _Packages(
        sets={name: tuple(package.name for package in packages) for name, packages in sets.items()},
        paths=paths,
        controls={name: Deb(path).control() for name, path in paths.items()},
        own=own,
    )


def _install(
    spec: StepSpec, packages: _Packages, work: Path, log: Callable[[str], None]
) -> Installed:
    """Install the brand's packages in a scratch root below `work`, and return the layer.

    `shipped` are the packages that the brand adds to the image, and dpkg installs only those. Their
    dependencies and dpkg's own tools are `present`: they are unpacked beforehand, and entered in
    dpkg's database as installed.

    `settings` has rules for particular Debian packages. For example, a `first_boot` rule is for a
    package whose script creates something that must differ between machines. Those files are left
    out of the layer, and a unit creates them on the machine.
    """
    source = spec.inputs["install"]
    settings = rules.load(source)
    ids = install_lock.load(spec.inputs["package-files"] / install_lock.FILE)
    shipped = packages.sets[BRAND]
    # `ids.replaced` are the base's packages that conflict with one of the brand's.
    controls = {
        name: fields for name, fields in packages.controls.items() if name not in ids.replaced
    }
    tools = choice.with_dependencies({*packages.sets[TOOLS], *choice.essential(controls)}, controls)
    needed = choice.with_dependencies({*shipped, *tools, *settings.assumed}, controls)
    log(f"unpack {len(needed) - len(shipped)} packages of the base")
    present = packages.read(set(needed) - set(shipped), work / "debs")
    before = merge.merge(present, {})
    static_accounts = _configure_base(before, spec)
    # A brand may ship one of the tools that the installation needs, such as dpkg itself. That tool
    # must work before dpkg has installed it, so it is unpacked beforehand too.
    shipped_tools = merge.merge(packages.read(set(tools) & set(shipped), work / "debs"), {})
    inputs = script_inputs.load(_selected(spec))
    # Some of the overlay's files are read by a package's script, such as /etc/locale.gen. Those
    # must be in place before dpkg runs. The others, such as fonts, are for dpkg's triggers.
    # `root.trigger` arranges that they are added after the packages, and that the triggers run.
    apply.overlay(before, [node for path, node in inputs.files.items() if path in settings.reads])
    root = _scratch_root(spec, work)
    root.write(shipped_tools | before, source / "scratch")
    root.register(present, controls)
    root.trigger(
        {path: node for path, node in inputs.files.items() if path not in settings.reads},
        inputs.paths,
    )
    order = [name for name in needed if name in shipped]
    answers = spec.inputs["package-files"] / DEBCONF
    log(f"install {counted(len(order), 'package')}")
    root.install(
        {name: packages.paths[name] for name in order},
        batches=choice.batches(order, controls),
        answers=textfile.read(answers).splitlines() if answers.exists() else (),
        ids=ids,
        skip=settings.skip,
        emulator=_emulator(packages, work),
    )
    after = root.files()
    difference = layer.difference(before, after, settings, packages.own)
    nodes = dict(difference.nodes)
    notices = licences.of_packages(after, {name: packages.paths[name] for name in shipped}, None)
    apply.overlay(nodes, [licences.archive(installed.NOTICES, notices)])
    _add_resolver_settings(nodes, shipped, settings.needs_port_53)
    for rule in settings.first_boot:
        if rule.name in shipped:
            first_boot.leave_out(nodes, rule)
            script = (source / "first-boot" / rule.name).read_bytes()
            program = file(rule.command.lstrip("/"), script, first_boot.ORIGIN, 0o755)
            apply.overlay(nodes, [program, *first_boot.units(rule, at_every_boot=True)])
    report = replace(
        difference.report,
        packages=shipped,
        own_packages=tuple(sorted(packages.own)),
        static=static_accounts,
        read=inputs.paths,
    )
    return Installed(nodes, report)


def _scratch_root(spec: StepSpec, work: Path) -> ScratchRoot:
    if spec.params.get("vary"):
        return ScratchRoot(work, spec.epoch, time_zone=_TOMORROW, hostname=OTHER_HOST)
    return ScratchRoot(work, spec.epoch)


def _add_resolver_settings(
    nodes: dict[str, Node], shipped: tuple[str, ...], needs_port_53: Iterable[str]
) -> None:
    if not set(needs_port_53).isdisjoint(shipped):
        apply.overlay(nodes, [_NO_STUB_RESOLVER])
    if "dnsmasq" in shipped:
        apply.overlay(nodes, [_DNSMASQ_UPSTREAM])


def _configure_base(tree: dict[str, Node], spec: StepSpec) -> str:
    """Give the unpacked packages the base's settings and accounts.

    Return Debian's static accounts, such as www-data, as the text of a sysusers.d file.
    """
    source = spec.inputs["base-config"]
    changes = config.parse(textfile.read(source / "tree.toml"), "tree.toml", config.codename(tree))
    # Hard links become copies, as in the scratch root, so that they do not count as changes later.
    for path, node in list(tree.items()):
        if node.kind is Kind.HARDLINK:
            tree[path] = replace(tree[node.target], path=path)
    links = _LINKS | {
        path: target
        for path, target in changes.alternatives.items()
        if path.startswith(("usr/bin/", "usr/sbin/", "etc/localtime"))
    }
    nodes = [
        directory("", "base-files"),
        *(directory(path, "base-files") for path in _DIRECTORIES),
        *(symlink(path, target, apply.ORIGIN) for path, target in links.items()),
        *from_directory(source / "overlay", "overlay"),
        # Exit status 101 tells the packages' scripts not to start their services.
        file("usr/sbin/policy-rc.d", b"#!/bin/sh\nexit 101\n", "", 0o755),
        # The sandbox cannot set file capabilities, so this setcap only records them.
        file(
            "usr/sbin/setcap",
            (spec.inputs["install"] / "scratch/bin/setcap").read_bytes(),
            "",
            0o755,
        ),
    ]
    for path in ("var/run", "var/lock"):  # The links in `_LINKS` take their place.
        tree.pop(path, None)
    apply.overlay(tree, nodes)
    accounts = sysusers.Accounts()
    files = {path.name: textfile.read(path) for path in source.glob("overlay/usr/lib/sysusers.d/*")}
    static = sysusers.of_base_passwd(
        content(tree, "usr/share/base-passwd/passwd.master").decode(),
        content(tree, "usr/share/base-passwd/group.master").decode(),
    )
    # The first definition of a name wins, and `~` makes these files sort after the base's.
    files["~static"] = static
    if spec.params.get("vary"):
        files["~unused"] = "".join(f"u unused-{number} {number}\n" for number in _UNUSUAL_IDS)
    sysusers.apply(accounts, files, changes.ids)
    tables = accounts.files(spec.epoch)
    apply.overlay(
        tree, [file(path, text.encode(), "", mode) for path, (text, mode) in tables.items()]
    )
    return static


def _emulator(packages: _Packages, work: Path) -> Emulator | None:
    if EMULATOR not in packages.sets:
        return None
    tree = merge.merge(packages.read(packages.sets[EMULATOR], work / "emulator"), {})
    (registration,) = (path for path in tree if path.endswith("binfmt.d/qemu-aarch64.conf"))
    return Emulator(content(tree, "usr/bin/qemu-aarch64"), content(tree, registration).decode())


def main(run: Callable[[StepSpec, Path, Callable[[str], None]], None] = build) -> int:
    """Run a step of this package from the command line, and return the exit status."""
    parser = argparse.ArgumentParser(prog="tools.install.step", description=__doc__)
    parser.add_argument("--store", type=Path, required=True, help="the package store")
    parser.add_argument("--spec", type=Path, required=True, help="the step's spec (JSON)")
    options = parser.parse_args()
    try:
        spec = StepSpec.parse(options.spec.read_text())
        log = reporter(spec.name, options.store)
        started = time.monotonic()
        log(f"run {spec.program}")
        run(spec, options.store.resolve(), log)
        log(f"done in {time.monotonic() - started:.1f} s")
    except StrakeError as error:
        print(error.render(), file=sys.stderr)
        return 1
    except OSError as error:
        print(f"error: {error.filename or 'the step'}: {error.strerror}", file=sys.stderr)
        return 1
    return 0


if __name__ == "__main__":
    sys.exit(main())
