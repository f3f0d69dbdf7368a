"""Build step that customizes base.tar into the complete root tree, and checks it.

The inputs:

    base           the outputs of base_step
    overlay        files that override those from packages
    tree.toml      the rules for the tree, such as removals and modes
    setuid.toml    the policy for privileged files
    brand          a brand's directory
    version        version.toml

The optional inputs:

    payload        the services for /usr/lib/strake/python, from payload_step
    compiled       etcd's compiled modules, from tools.native.step
    policy         the sources of the SELinux policy
    installed      the layer of a brand's packages, from tools.install
    containerfile  the layer of a brand's Containerfile
    changes        with the parameter `flavor`, that flavor's own overlay and tree.toml
    modules        with the parameter `flavor`, a brand's kernel modules

Some checks apply only to the default brand, such as the check that no symlink dangles. Another
brand may have removed the link's target, or added packages that have dangling links.

The tree maps paths to nodes, and each stage changes it in place. `state` is the files that belong
on STATE, a machine's writable partition, and that tmpfiles.d creates there at boot.

Parameters: `images` maps the name of each container image that is built into the OS image to the
input that has it. The files that load these images on a machine are in the input `carried`. With
`unchecked`, the step skips the final checks and the container images. That is for the preliminary
tree on which a brand's Containerfile runs.

The outputs:

    layer.tar, layer.json  the files that base.tar lacks or has in another form, and their index
    tree.json              the origin, owner, mode and hash of every path
    elf.json               the report of the check of libraries and privileges
    those of `excerpt`     what `strake push` must know to change files without a build
"""

from __future__ import annotations

import json
import re
from collections.abc import Mapping
from dataclasses import replace
from pathlib import Path

from services.lib.release.notices import COMMON, Notice
from services.lib.text import textfile
from tools import install_lock
from tools.brand import DEFAULT_BRAND, Brand, load_brand, load_for_image, removed_packages
from tools.brand.image_files import DEFAULT_CONFIG, rebrand, render_files
from tools.debian.lock import for_architecture
from tools.elf.policy import Policy, parse_policy
from tools.image import flavor, module_bundle, payload_step
from tools.image.base_step import PYTHON_ROOTS
from tools.image.payload_step import PAYLOAD
from tools.image.rootfs import (
    additions,
    apply,
    bytecode,
    certificates,
    config,
    etc_snapshot,
    excerpt,
    first_boot,
    installed,
    licences,
    linker_cache,
    overlay_rules,
    overlays,
    removals,
    stale_rules,
    state_files,
    sysusers,
    tree_checks,
    units,
)
from tools.image.tree import stack
from tools.image.tree.nodes import Blob, Kind, Node, content, directory, file, from_directory
from tools.package_settings import debian_names
from tools.sandbox import guest
from tools.selinux import labels
from tools.selinux import policy as selinux

COMPILED = f"{PAYLOAD}/services/etcd/native"
"""The directory from which `services.etcd.entry_point` loads the compiled modules."""
_SYSUSERS = "usr/lib/sysusers.d/"
_OWN_NOTICE = f"""\
The programs and configuration of the base system that belong to no other component are licensed
under the Apache License, Version 2.0. Its text is in /{COMMON}/Apache-2.0.
"""


def build(step: guest.Step) -> None:
    """Build the layer, tree.json and elf.json."""
    with stale_rules.collected() as stale:
        _build(flavor.with_plain_inputs(step), stale)


def _build(step: guest.Step, stale: list[str]) -> None:
    stale += stale_rules.read(step.inputs["base"])
    base = stack.load_base(step.inputs["base"])
    tree = base.tree()
    debian = config.codename(tree)
    architecture = flavor.architecture(step)
    rules = config.parse(
        textfile.read(step.inputs["tree.toml"]), apply.ORIGIN, debian, architecture
    )
    policy = parse_policy(textfile.read(step.inputs["setuid.toml"]), "setuid.toml", debian)
    guest.progress(f"apply the overlay to {len(tree)} paths from packages")
    # The base, and then the flavor. Later files replace earlier ones.
    stale += apply.apply_tree_config(tree, rules)
    packaged = {*base.members, *tree}  # The paths so far, so that `excerpt` sees what is replaced.
    brand = load_brand(step.inputs["brand"])
    _add_overlay(tree, step.inputs["overlay"], brand)
    if "changes" in step.inputs:
        changes = step.inputs["changes"]
        flavor_rules = config.parse(
            textfile.read(changes / "tree.toml"), "os/metal/tree.toml", debian, architecture
        )
        stale += apply.apply_tree_config(tree, flavor_rules, base.tree())
        _add_overlay(tree, changes / "overlay", brand)
        modes = {**rules.modes, **flavor_rules.modes}
        dangling = (*rules.dangling, *flavor_rules.dangling)
        rules = replace(rules, modes=modes, dangling=dangling)
    # The brand and the services.
    removals.remove(tree, removed_packages(brand), brand.removed.parts)
    packages = _add_packages(tree, step, brand)
    apply.overlay(tree, module_bundle.shipped(step.inputs))
    state = _add_brand(tree, step, brand, packages)
    if "payload" in step.inputs:
        apply.overlay(tree, payload_step.nodes(step.inputs["payload"]))
    _add_compiled(tree, step)
    _add_notices(tree, step, brand)
    _add_images(tree, step, brand)
    containerfile = step.inputs.get("containerfile")
    layer = additions.Layer(containerfile) if containerfile else None
    if layer:
        layer.apply(tree, (*PYTHON_ROOTS, PAYLOAD))
        policy = layer.narrowed(policy)
    # What is generated from the files so far.
    _add_policy(tree, step)
    units.enable(tree, units.SYSTEM)
    units.enable(tree, units.USER)
    _list_brand_services(tree, ("brand", *(packages.report.packages if packages else ())))
    if packages or state:
        apply.overlay(tree, list(state_files.nodes(state.values(), tree, installed.SCRIPTS)))
    if packages:
        _apply_install_lock(tree, brand, packages, rules)
    stale += _unmatched_modes(tree, rules, brand)
    rules = replace(rules, modes={path: mode for path, mode in rules.modes.items() if path in tree})
    _add_accounts(tree, rules, step.epoch)
    apply.overlay(tree, list(certificates.nodes(tree)))
    cache = linker_cache.nodes(tree | state, step.build / "libraries", architecture)
    apply.overlay(tree, list(cache))
    if layer:  # The Containerfile's removals also apply to the generated files.
        layer.finish(tree)
    _clear_setid_bits(tree, policy)
    apply.overlay(tree, list(etc_snapshot.nodes(tree, step.build / "etc.tar", step.epoch)))
    if not step.params.get("unchecked"):
        report = packages.report if packages else installed.Report()
        _check(tree, step, policy, rules, brand, report)
    guest.progress(f"write {len(tree)} paths")
    stack.write(tree, base, step.out, step.epoch)
    _write_excerpt(tree, step, packaged, packages)


def _unmatched_modes(tree: dict[str, Node], rules: config.TreeConfig, brand: Brand) -> list[str]:
    if brand.id != DEFAULT_BRAND:  # Another brand may have removed the file.
        return []
    absent = (path for path in rules.modes if path not in tree)
    return [f"tree.toml: [[mode]] /{path} matches no file" for path in absent]


def _write_excerpt(
    tree: dict[str, Node],
    step: guest.Step,
    packaged: set[str],
    packages: installed.Installed | None,
) -> None:
    # The paths from which the build derives other files: the brand's tmpfiles.d files that set
    # owners, modes or links, and whatever the scripts of its packages read.
    read_paths = [
        *overlay_rules.of(node for node in tree.values() if node.origin == "brand"),
        *(packages.report.read if packages else ()),
    ]
    excerpt.write(
        tree, packaged, packages.nodes if packages else {}, step.out, step.epoch, read_paths
    )


def _check(
    tree: dict[str, Node],
    step: guest.Step,
    policy: Policy,
    rules: config.TreeConfig,
    brand: Brand,
    packages: installed.Report,
) -> None:
    guest.progress("check libraries, links and privileges")
    elf_report = tree_checks.report(tree, policy)
    if brand.id != DEFAULT_BRAND:
        # Violations are accepted in the files of the added packages and of their scripts.
        origins = {*packages.packages, installed.SCRIPTS}
        elf_report = tree_checks.for_vendor(elf_report, tree, origins, packages.own_packages)
    (step.out / "elf.json").write_text(
        json.dumps(elf_report.as_json(), indent=1, sort_keys=True) + "\n"
    )
    allowed_dangling = rules.dangling if brand.id == DEFAULT_BRAND else None
    tree_checks.raise_on_problems(elf_report, tree, allowed_dangling)


def _add_overlay(tree: dict[str, Node], source: Path, brand: Brand) -> None:
    overlay = from_directory(source, "overlay")
    apply.overlay(tree, (_rebranded(node, brand) for node in overlay))


def _rebranded(node: Node, brand: Brand) -> Node:
    if node.blob is None:
        return node
    return replace(node, blob=Blob.of(rebrand(node.blob.read(), brand)))


def _add_packages(
    tree: dict[str, Node], step: guest.Step, brand: Brand
) -> installed.Installed | None:
    """Apply and return the layer of the brand's packages, and add its first-boot units."""
    packages = None
    if "installed" in step.inputs:
        packages = installed.load(step.inputs["installed"]).without(brand.first_boot)
        listed = (*debian_names(brand.packages), *packages.report.own_packages)
        installed.add_files(tree, packages, listed)
        apply.overlay(tree, list(bytecode.nodes(packages.nodes, PYTHON_ROOTS)))
    for rule in brand.first_boot:
        apply.overlay(tree, first_boot.units(rule))
    return packages


def _add_brand(
    tree: dict[str, Node], step: guest.Step, brand: Brand, packages: installed.Installed | None
) -> dict[str, Node]:
    """Apply the brand's own files. Return what it and its packages put on STATE, by real path."""
    own = overlays.read(brand.directory, brand.overlay, flavor.architecture(step), "brand")
    own = overlays.through_links(own, tree)
    if packages:
        own = [installed.with_access(node, packages) for node in own]
    rules = [rule for file_rules in overlay_rules.of(own).values() for rule in file_rules]
    own = [overlay_rules.with_access(node, rules) for node in own]
    apply.overlay(tree, [node for node in own if not state_files.on_state(node.path)])
    apply.overlay(tree, list(overlay_rules.links(rules, tree)))
    # Unlike `load_brand`, this also sets the brand's release line, such as `lts`.
    brand, version = load_for_image(brand.directory, step.inputs["version"])
    files = render_files(brand, version, flavor.of(step))
    apply.overlay(tree, [file(path, data, "brand") for path, data in sorted(files.items())])
    if brand.default_config:
        data = brand.default_config.read_bytes()
        apply.overlay(tree, [file(DEFAULT_CONFIG, data, "brand", 0o600)])
    return overlays.state(own, packages.state if packages else {})


def _list_brand_services(tree: dict[str, Node], origins: tuple[str, ...]) -> None:
    """Name the services that the brand adds. A support bundle has their logs."""
    pattern = re.compile(r"(?:etc|usr/lib)/systemd/system/(?P<unit>[^/]+\.service)")
    matches = (pattern.fullmatch(path) for path, node in tree.items() if node.origin in origins)
    lines = {f"{match['unit']}\n" for match in matches if match}
    if lines:
        text = "".join(sorted(lines))
        apply.overlay(tree, [file("usr/lib/strake/brand-services", text.encode(), "brand.toml")])


def _add_images(tree: dict[str, Node], step: guest.Step, brand: Brand) -> None:
    outputs = {name: step.inputs[target] for name, target in step.params.get("images", {}).items()}
    if step.params.get("unchecked") or not (outputs or brand.images):
        return
    additions.add_images(tree, brand.images, outputs, step.build)
    _add_overlay(tree, step.inputs["carried"], brand)


def _add_compiled(tree: dict[str, Node], step: guest.Step) -> None:
    source = step.inputs.get("compiled")
    if source is None:
        return
    parts = [
        file(f"{COMPILED}/{path.name}", path.read_bytes(), "services")
        for path in sorted(source.iterdir())
    ]
    apply.overlay(tree, [directory(COMPILED, "services"), *parts])


def _add_notices(tree: dict[str, Node], step: guest.Step, brand: Brand) -> None:
    """Add the notices of what does not come from Debian, and of code in the brand's packages."""
    text = _OWN_NOTICE
    if brand.licence:
        text += f"The files that {brand.vendor} added are licensed under {brand.licence}.\n"
    notices = [Notice(brand.id, "", text)]
    if "payload" in step.inputs:
        notices += payload_step.wheel_notices(step.inputs["payload"])
    if (runtime := f"{COMPILED}/LICENSE.mypyc") in tree:
        notices.append(Notice("mypyc", "", content(tree, runtime).decode()))
    locked = for_architecture(brand.directory / licences.LOCKED, flavor.architecture(step).debian)
    if locked.exists():
        notices += licences.completed(
            (*licences.in_tree(tree), *installed.notices_in(tree)), locked
        )
    apply.overlay(tree, [licences.archive("system", notices)])


def _add_policy(tree: dict[str, Node], step: guest.Step) -> None:
    sources = step.inputs.get("policy")
    if sources is None:
        return
    files = selinux.image_files(sources, content(tree, labels.TABLE).decode(), step.build)
    apply.overlay(tree, [file(path, data, "os/selinux") for path, data in files.items()])


def _sysusers_files(tree: Mapping[str, Node]) -> dict[str, str]:
    return {
        path.removeprefix(_SYSUSERS): content(tree, path).decode("utf-8")
        for path in tree
        if path.startswith(_SYSUSERS) and path.endswith(".conf")
    }


def _apply_install_lock(
    tree: dict[str, Node], brand: Brand, packages: installed.Installed, rules: config.TreeConfig
) -> None:
    """Check the packages' privileged files against the lock, and give their accounts its IDs."""
    lock = install_lock.load(brand.directory / install_lock.FILE)
    installed.require_allowed(packages, lock)
    known = sysusers.defined(_sysusers_files(tree), rules.ids)
    apply.overlay(tree, [installed.accounts(packages.report, lock, known)])


def _add_accounts(tree: dict[str, Node], rules: config.TreeConfig, epoch: int) -> None:
    """Create the account files in /etc from sysusers.d, and resolve the owners of all files."""
    files = _sysusers_files(tree)
    accounts = sysusers.Accounts()
    sysusers.apply(accounts, files, rules.ids)
    for name, text in sysusers.for_machines(files, accounts).items():
        if text != files[name]:
            tree[_SYSUSERS + name] = replace(tree[_SYSUSERS + name], blob=Blob.of(text.encode()))
    shadow = accounts.groups.get("shadow", 0)
    for path, (text, mode) in accounts.files(epoch).items():
        node = file(path, text.encode(), "sysusers.d", mode)
        # The two files that are not world-readable, shadow and gshadow, get the group `shadow`.
        apply.overlay(tree, [node if mode & 0o004 else replace(node, gid=shadow)])
    apply.resolve_owners(tree, accounts, rules)


def _clear_setid_bits(tree: dict[str, Node], policy: Policy) -> None:
    """Clear the setuid and setgid bits of the files that setuid.toml lists under `[[drop]]`."""
    for path in policy.drop:
        node = tree.get(path.lstrip("/"))
        if node is not None and node.kind is Kind.HARDLINK:
            node = tree[node.target]
        if node is not None:
            tree[node.path] = replace(node, mode=node.mode & 0o777)


if __name__ == "__main__":
    guest.main(build)
