"""Build step that creates strake.efi, the signed unified kernel image (UKI) of a release.

Inputs: `kernel` (a directory with bzImage), `slot` (the outputs of slot_step), `cmdline.toml`,
`brand` and `version`. With the parameter `flavor`, `kernel` also has an initrd, and
`arguments.toml` has further kernel arguments. The step also gets the Debian packages of the set
`shim`, and for arm64 those of the set `efi`.

Outputs: strake.efi, systemd-boot.efi (also signed) and uki.json. The UKI carries the shim, the boot
loader and the key lists for the ESP; see `services.lib.secureboot.boot_files`.

The kernel inside the UKI has no signature of its own, and must not get one: anybody could extract a
signed kernel, and boot it with another initrd. From version 16.1 on, the shim accepts the unsigned
kernel as a part of the signed UKI.

On x86-64, a BIOS boots the same file through GRUB, which cannot read a PE file. So the UKI has a
*BIOS map* at a fixed offset, which gives the sectors of the kernel and the initrd.

The signed kernel command line contains the dm-verity root hash, so the UKI's signature covers every
block of the root file system. The same key signs the UKI's TPM policy, with which an encrypted
machine unlocks STATE.

If the brand's private key is not in the source tree, the step uses signatures that were made
elsewhere and stored with the brand (see `signatures`). If one is missing, the step still succeeds.
The UKI then stays unsigned, and uki.json lists the data to sign under `unsigned`.
"""

from __future__ import annotations

import hashlib
import json
import struct
from collections.abc import Callable, Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from services.lib.disk import pcr_policy, pe
from services.lib.proc import run
from services.lib.secureboot import boot_files
from services.lib.text import textfile
from tools.brand import DEFAULT_SLOT_MIB, load_for_image
from tools.brand.image_files import loader_release
from tools.image import flavor
from tools.image.boot import authenticode, bios, cmdline, loaders, signatures, splash
from tools.image.errors import ImageError
from tools.sandbox import guest

POLICY = "the TPM policy"
"""The name of the policy in the list of missing signatures."""


def build(step: guest.Step, more_arguments: tuple[str, ...] = ()) -> None:
    """Build and sign the UKI and the boot loader, and write uki.json."""
    step = flavor.with_plain_inputs(step)  # This renames an input such as `metal-slot` to `slot`.
    brand, version = load_for_image(step.inputs["brand"], step.inputs["version"])
    slot = json.loads((step.inputs["slot"] / "slot.json").read_text())
    architecture = flavor.architecture(step)
    is_x86 = flavor.variant(step).is_x86
    arguments = _base_arguments(step)
    if brand.slot_mib != DEFAULT_SLOT_MIB:  # for coreos-install, which partitions the disk
        arguments += (f"strake.slot={brand.slot_mib}",)
    arguments += (*brand.kernel_arguments, *more_arguments)
    command_line = cmdline.fill(arguments, slot, str(version), brand.hostname)
    kernel = step.inputs["kernel"] / "bzImage"
    uname = _uname(kernel, is_x86=is_x86)
    unsigned = step.build / "plain.efi"
    guest.progress(f"assemble the UKI of {brand.pretty_name(version)}, Linux {uname}")
    signing = loaders.Signing.of(brand)
    files = loaders.collect(step.debs, architecture, brand, signing)
    stub = step.build / "plain.stub"
    stub.write_bytes(loaders.stub(step.debs, architecture))
    with ThreadPoolExecutor() as pool:  # The boot files are packed while ukify extends the stub.
        packed_files = pool.submit(files.pack)
        if is_x86:
            stub = _stub_with_bios_section(stub, step.build)
    os_release = loader_release(brand, version)
    own_sections = {boot_files.SECTION: packed_files.result()}
    if brand.boot_logo:
        own_sections[".splash"] = splash.checked(brand.boot_logo.read_bytes())

    def build_uki(sections: Mapping[str, bytes]) -> None:
        ukify(stub, kernel, command_line, os_release, uname, unsigned, {**own_sections, **sections})

    public_key = authenticode.public_key(signing.certificate)
    # This maps a name to the data that lacks a signature. It is `signing`'s own dictionary, so it
    # also gains an entry if signing the UKI fails below.
    missing = signing.missing
    if (policy := add_policy(build_uki, unsigned, public_key, signing.signer)) is not None:
        missing[POLICY] = policy.hex()
    uki = unsigned.read_bytes()
    if is_x86:  # The map can be filled in this late, because the TPM policy does not cover it.
        uki = bios.with_map(uki, command_line)
    # The UKI contains the other signatures, such as the boot loader's and the policy's. So it can
    # be signed only when none of them is missing.
    if not missing:
        uki = signing.program("strake.efi", uki)
    signed = {"strake.efi": uki, "systemd-boot.efi": files.loader}
    for name, data in signed.items():
        (step.out / name).write_bytes(data)
    metadata: dict[str, object] = {
        "version": 1,
        "release": str(version),
        "name": f"{brand.id}_{version}",
        "kernel": uname,
        "cmdline": command_line,
        "root_hash": slot["root_hash"],
        "test_key": brand.keys.test,
        "sha256": {name: hashlib.sha256(data).hexdigest() for name, data in signed.items()},
        "authenticode": {name: authenticode.pe_digest(data).hex() for name, data in signed.items()},
    }
    if not is_x86:
        metadata["architecture"] = architecture.name
    if missing:
        guest.progress("not signed yet: Secure Boot accepts this build once a cut has signed it")
        metadata["unsigned"] = missing
    (step.out / "uki.json").write_text(json.dumps(metadata, indent=1, sort_keys=True) + "\n")


def _base_arguments(step: guest.Step) -> tuple[str, ...]:
    architecture = flavor.architecture(step)
    return tuple(
        argument
        for name in ("cmdline.toml", "arguments.toml")
        if name in step.inputs
        for argument in cmdline.parse(textfile.read(step.inputs[name]), name, architecture)
    )


def _uname(kernel: Path, *, is_x86: bool) -> str:
    if is_x86:
        return kernel_release(kernel.read_bytes())
    version: str = json.loads(kernel.with_name("kernel.json").read_text())["version"]
    return version


def add_policy(
    build_uki: Callable[[Mapping[str, bytes]], None],
    uki: Path,
    key: bytes,
    signer: authenticode.Signer,
) -> bytes | None:
    """Build `uki` with a signed TPM policy. If the signature is missing, return the data to sign.

    The UKI is built twice, because the policy depends on all of its other sections.
    """
    sections = {".pcrpkey": key}
    build_uki(sections)
    with uki.open("rb") as image:
        digest = pcr_policy.policy_digest(image)
    try:
        signature = signer(digest)
    except signatures.NotSignedError:
        return digest
    build_uki({**sections, ".pcrsig": pcr_policy.signature_section(key, digest, signature)})
    return None


def ukify(
    stub: Path,
    kernel: Path,
    line: str,
    release_text: str,
    uname: str,
    target: Path,
    sections: Mapping[str, bytes] | None = None,
) -> None:
    """Build an unsigned UKI, with the further `sections` at its end.

    The signed TPM policy must be among the last of them, because a booting machine searches only
    the last 64 KiB of the file for it. A file `initrd` beside the kernel becomes its initrd.
    """
    initrd = kernel.with_name("initrd")
    scratch = target.parent
    for name, content in (sections or {}).items():
        (scratch / name).write_bytes(content)
    (scratch / "cmdline").write_text(line)
    (scratch / "os-release").write_text(release_text)
    _run_ukify(
        [
            f"--linux={kernel}",
            *([f"--initrd={initrd}"] if initrd.exists() else []),
            f"--cmdline=@{scratch / 'cmdline'}",
            f"--os-release=@{scratch / 'os-release'}",
            f"--uname={uname}",
            *(f"--section={name}:@{scratch / name}" for name in sections or ()),
            f"--stub={stub}",
        ],
        target,
    )


def _run_ukify(options: Sequence[str], target: Path) -> None:
    # The tools tree has no bytecode. Without a cache, each call would compile ukify's imports.
    cache = {"PYTHONPYCACHEPREFIX": str(target.with_name("bytecode"))}
    run(["ukify", "build", *options, f"--output={target}"], env=cache)


def _stub_with_bios_section(plain: Path, scratch: Path) -> Path:
    """Return the stub with an empty section for the BIOS map, which must precede the kernel."""
    zeros, sbat, stub = (scratch / name for name in ("zeros", "sbat", "stub.efi"))
    zeros.write_bytes(bytes(bios.SECTION_BYTES))
    # When ukify gets no kernel, it assumes that it builds an add-on, and would write an add-on's
    # SBAT data (the shim's revocation data). So pass the stub's own data explicitly.
    with plain.open("rb") as image:
        sbat.write_bytes(pe.sections(image)[".sbat"].read(image).rstrip(b"\0"))
    sections = (f"--section={bios.SECTION}:@{zeros}", f"--sbat=@{sbat}")
    _run_ukify([f"--stub={plain}", *sections], stub)
    return stub


def kernel_release(image: bytes) -> str:
    """Return the kernel release (`uname -r`) from a bzImage header, boot protocol 2.00 or later.

    Raises:
        ImageError: `image` is not a bzImage.
    """
    if image[0x202:0x206] != b"HdrS":
        raise ImageError("the kernel is not a bzImage")
    # The header field at 0x20E has the offset of the version string, counted from 0x200.
    (offset,) = struct.unpack_from("<H", image, 0x20E)
    text, _, _ = image[0x200 + offset :][:256].partition(b"\0")
    return text.decode("ascii", "replace").split(" ")[0]


if __name__ == "__main__":
    guest.main(build)
