"""Build step that signs a brand's kernel modules, and adds what a machine needs to load them.

Inputs: `modules-compiled`, `metal-base`, `brand`, `modules.toml` (for the modules of the initrd)
and `overlay` (the scripts and the unit in os/modules). Debs: the packages of the metal flavor.

Outputs: a `module_bundle`. Its facts list the drivers, and under `unsigned` the digest of each
module whose detached signature is missing.

The image gets the index of all modules, also of those in extensions, because only one set of index
files can be in effect. It also gets Debian's modules and the firmware that they need, as far as
the metal flavor omits those.
"""

from __future__ import annotations

import hashlib
import lzma
from collections.abc import Iterable, Iterator, Mapping, Sequence
from dataclasses import replace
from pathlib import Path
from typing import Any

from cryptography import x509

from services.lib.certificates.der import certificate_fields
from services.lib.release.notices import Notice
from services.lib.text import textfile
from tools.brand import Brand, load_brand
from tools.brand.image_files import rebrand
from tools.image import module_bundle
from tools.image.boot import authenticode, signatures
from tools.image.metal_base_step import index_files, kernel_release
from tools.image.rootfs import licences
from tools.image.rootfs import modules as debian
from tools.image.rootfs.config import codename
from tools.image.rootfs.modules import FIRMWARE, MODULES, Needs, name_of
from tools.image.tree import debs, tarball
from tools.image.tree.nodes import Blob, Node, content, file, from_directory, symlink
from tools.modules import conflicts, modinfo, signature
from tools.modules.errors import ModuleError
from tools.modules.modinfo import Module
from tools.sandbox import guest

LISTS = "usr/lib/strake/kernel-modules"
"""Each part has a file here. /usr/lib/strake/load-kernel-modules describes the format."""

_UNIT = "kernel-modules.service"
_ORIGIN = "os/modules"


def build(step: guest.Step) -> None:
    """Write the bundle."""
    brand = load_brand(step.inputs["brand"])
    compiled = module_bundle.load(step.inputs["modules-compiled"])
    directory = step.inputs["metal-base"]
    base = tarball.load_index(directory / "base.json", directory / "base.tar").tree()
    files = {driver: compiled.files(driver.name) for driver in brand.kernel_modules}
    nodes = {path: node for shipped in files.values() for path, node in shipped.items()}
    modules = [
        modinfo.read(driver, path, content(nodes, path))
        for driver, shipped in files.items()
        for path in shipped
        if path.startswith(f"{MODULES}/")
    ]
    kernel = _kernel(base, step.inputs["modules.toml"])
    conflicts.check(modules, kernel)
    certificate = authenticode.read_certificate(brand.keys.secure_boot_certificate)
    unsigned = _sign(modules, nodes, brand, certificate)
    added = _omitted_modules(modules, kernel, base, step)
    needs = [*(module.needs for module in modules), *map(debian.read_needs, _contents(added))]
    added += _omitted_firmware(needs, {**base, **nodes}, step)
    guest.progress("index the modules")
    index = _index({**base, **nodes, **{node.path: node for node in added}}, kernel, step.build)
    parts = {
        module_bundle.PACKAGES: list(compiled.parts.get(module_bundle.PACKAGES, ())),
        module_bundle.part_of(""): [*added, *index, *_loader(step.inputs["overlay"], brand)],
    }
    facts = compiled.facts["drivers"]
    # The image and each extension are one part of the bundle. The extension "" is the image.
    for extension in sorted({driver.extension for driver in files}):
        part = module_bundle.part_of(extension)
        own = [module for module in modules if module.driver.extension == extension]
        key = "" if any(module.path in unsigned for module in own) else key_id(certificate)
        text = module_list(own, facts, key, hashlib.sha256(certificate).hexdigest())
        part_nodes = parts.setdefault(part, [])
        own_files = (shipped for driver, shipped in files.items() if driver.extension == extension)
        part_nodes += (nodes[path] for shipped in own_files for path in shipped)
        part_nodes.append(file(f"{LISTS}/{part}", text.encode(), _ORIGIN))
        part_nodes.append(licences.archive(f"kernel-modules-{part}", _notices(own, facts)))
    if unsigned:
        guest.progress("not signed yet: the kernel loads these modules once a cut has signed them")
    drivers = {
        driver.name: {**facts[driver.name], "version": _version(driver.name, modules, facts)}
        for driver in files
    }
    summary = {"kernel": kernel.release, "drivers": drivers, "unsigned": unsigned}
    module_bundle.Bundle(parts, summary).write(step.out, step.epoch)


def key_id(certificate: bytes) -> str:
    """Return the ID with which /proc/keys ends the description of a certificate's key."""
    extensions = x509.load_der_x509_certificate(certificate).extensions
    try:
        return extensions.get_extension_for_class(x509.SubjectKeyIdentifier).value.digest.hex()
    except x509.ExtensionNotFound:
        return certificate_fields(certificate)[0].hex()  # the serial number


def module_list(
    modules: Sequence[Module], facts: Mapping[str, Any], key: str, fingerprint: str
) -> str:
    """Return a part's file in `LISTS`. `key` is empty if the modules are not signed."""
    lines = [f"kernel {modules[0].kernel}", f"certificate {fingerprint}"]
    if key:
        lines.append(f"key {key}")
    for module in modules:
        is_loaded = module.name in (*module.driver.load, *facts[module.driver.name]["load"])
        lines.append(f"module {module.name} {module.own_name}")
        if is_loaded:
            lines.append(f"load {module.name}")
        lines += (f"alias {module.name} {alias}" for alias in module.aliases if alias.isprintable())
    return "".join(f"{line}\n" for line in lines)


def _kernel(base: Mapping[str, Node], rules_file: Path) -> conflicts.Kernel:
    """Describe Debian's kernel in the base. `rules_file` says which modules its initrd has."""
    release = kernel_release(base)
    prefix = f"{MODULES}/{release}/kernel/"
    paths = [path.removeprefix(prefix) for path in base if path.endswith(".ko")]
    rules = debian.parse_rules(textfile.read(rules_file), rules_file.name, debian=codename(base))
    in_initrd = debian.with_dependencies(
        debian.matching(paths, rules.initrd),
        paths,
        lambda path: debian.read_needs(content(base, prefix + path)),
    )
    built_in = content(base, f"{MODULES}/{release}/modules.builtin").decode().split()
    return conflicts.Kernel(
        release,
        in_image=set(map(name_of, paths)),
        in_initrd=set(map(name_of, in_initrd)),
        built_in=set(map(name_of, built_in)),
    )


def _sign(
    modules: Iterable[Module], nodes: dict[str, Node], brand: Brand, certificate: bytes
) -> dict[str, str]:
    """Sign the modules in `nodes`. Return the digests of those that lack a signature, by path."""
    key = brand.keys.secure_boot_key
    unsigned = {}
    stored_signature = signatures.signer(signatures.load(brand.directory), certificate)
    for path in (module.path for module in modules):
        data = content(nodes, path)
        digest = hashlib.sha256(data).digest()
        # Both give the same signature. A stored one is looked up by the module's digest.
        try:
            rsa_signature = (
                authenticode.openssl_signer(key)(data) if key else stored_signature(digest)
            )
        except signatures.NotSignedError:
            unsigned[path] = digest.hex()
        else:
            signed = signature.append(data, certificate, rsa_signature)
            nodes[path] = replace(nodes[path], blob=Blob.of(signed))
    return unsigned


def _omitted_modules(
    modules: Sequence[Module], kernel: conflicts.Kernel, base: Mapping[str, Node], step: guest.Step
) -> list[Node]:
    """Return those of Debian's modules that the brand's depend on, and that the image lacks."""
    present = {*kernel.in_image, *(module.own_name for module in modules)}
    needed_by = {
        name: module for module in modules for name in module.needs.modules if name not in present
    }
    if not needed_by:
        return []
    guest.progress(f"add Debian's {', '.join(sorted(needed_by))}")
    package = _files_of([base[f"boot/vmlinuz-{kernel.release}"].origin], step)
    paths = {name_of(path): path for path in package if path.endswith(".ko.xz")}
    if unknown := needed_by.keys() - paths.keys():
        name = min(unknown)
        raise ModuleError(
            f"{needed_by[name].driver.name}: {needed_by[name].name} needs the module {name}, "
            "which neither Debian's kernel nor the brand has",
            "add a [[kernel_module]] table for it",
        )

    def unpack(path: str) -> bytes:
        return lzma.decompress(content(package, path))

    needed = debian.with_dependencies(
        (paths[name] for name in needed_by),
        paths.values(),
        lambda path: debian.read_needs(unpack(path)),
    )
    return [
        file(path.removesuffix(".xz"), unpack(path), package[path].origin)
        for path in sorted(needed)
        if name_of(path) not in present
    ]


def _omitted_firmware(
    needs: Iterable[Needs], tree: Mapping[str, Node], step: guest.Step
) -> list[Node]:
    """Return the firmware that the modules name, from the packages of the flavor and the brand."""
    names = {
        name for module in needs for name in module.firmware if f"{FIRMWARE}/{name}" not in tree
    }
    if not names:
        return []
    packages = (p for p in step.packages if "firmware" in p["name"] or "brand" in p["sets"])
    available = _files_of((package["name"] for package in packages), step)
    real_paths = debian.firmware_files(available, [Needs(firmware=tuple(names))])
    _report_missing_firmware(names, real_paths)
    return [
        file(path, content(available, real), available[real].origin)
        for path, real in real_paths.items()
        if path not in tree
    ]


def _report_missing_firmware(names: Iterable[str], found: Mapping[str, str]) -> None:
    exact_names = (name for name in names if "*" not in name)
    if missing := sorted(name for name in exact_names if f"{FIRMWARE}/{name}" not in found):
        guest.progress(f"no package has the firmware {', '.join(missing)}")


def _files_of(packages: Iterable[str], step: guest.Step) -> dict[str, Node]:
    paths = {name: step.debs[name] for name in packages}
    unpacked = debs.read_all(paths, {}, step.build / "debs", step.jobs)
    return {node.path: node for package in unpacked for node in package.nodes}


def _contents(nodes: Iterable[Node]) -> Iterator[bytes]:
    return (node.blob.read() for node in nodes if node.blob is not None)


def _index(tree: Mapping[str, Node], kernel: conflicts.Kernel, scratch: Path) -> Iterator[Node]:
    """Run depmod. It prefers a module below updates/ to Debian's with the same name."""
    root = scratch / "root"
    for path in tree:
        if path.startswith(MODULES) and path.endswith(".ko"):
            (root / path).parent.mkdir(parents=True, exist_ok=True)
            (root / path).write_bytes(content(tree, path))
    for path, data in index_files(root, kernel.release, tree):
        yield file(path, data, tree[path].origin if path in tree else _ORIGIN)


def _loader(overlay: Path, brand: Brand) -> Iterator[Node]:
    """Yield the scripts and the unit that load the modules, and the link that enables the unit."""
    for node in from_directory(overlay, "overlay"):
        if node.blob is not None:
            yield replace(node, blob=Blob.of(rebrand(node.blob.read(), brand)))
    yield symlink(f"usr/lib/systemd/system/sysinit.target.wants/{_UNIT}", f"../{_UNIT}", _ORIGIN)


def _version(driver: str, modules: Iterable[Module], facts: Mapping[str, Any]) -> str:
    versions = (module.version for module in modules if module.driver.name == driver)
    return str(facts[driver]["version"] or next(filter(None, versions), ""))


def _notices(modules: Sequence[Module], facts: Mapping[str, Any]) -> Iterator[Notice]:
    for driver in dict.fromkeys(module.driver for module in modules):
        driver_facts = facts[driver.name]
        default_text = f"Licensed under {driver.licence}.\n" if driver.licence else ""
        text = driver_facts["notice"] or default_text
        yield Notice(
            driver_facts["package"] or driver.name, _version(driver.name, modules, facts), text
        )


if __name__ == "__main__":
    guest.main(build)
