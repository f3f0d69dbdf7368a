"""Build step that creates strake.efi, the signed unified kernel image (UKI) of a release.

Inputs: `kernel` (a directory with bzImage), `slot` (the outputs of slot_step), `cmdline.toml`,
`brand` and `version`. With the parameter `flavor`, `kernel` also has an initrd, and
`arguments.toml` has further kernel arguments.

Outputs: strake.efi, systemd-boot.efi (also signed) and uki.json.

If the brand's private key is not in the source tree, detached signatures are used (see
`signatures`). The signed kernel command line contains the dm-verity root hash, so the UKI's
signature covers every block of the root file system. The same key signs the UKI's TPM policy, with
which an encrypted machine unlocks STATE.
"""

from __future__ import annotations

import hashlib
import json
import struct
from collections.abc import Callable, Mapping
from functools import partial
from pathlib import Path

from services.lib import textfile
from services.lib.disk import pcr_policy, pe
from services.lib.proc import run
from tools.brand import Brand, load_for_image, loader_release
from tools.image import flavor
from tools.image.boot import authenticode, bios, cmdline, signatures
from tools.image.errors import ImageError
from tools.sandbox import guest

_BOOT = Path("/usr/lib/systemd/boot/efi")
STUB = _BOOT / "linuxx64.efi.stub"
LOADER = _BOOT / "systemd-bootx64.efi"
POLICY = "the TPM policy"
"""The name of the policy in the list of missing signatures."""


def build(step: guest.Step) -> None:
    """Build and sign the UKI and the boot loader, and write uki.json."""
    step = flavor.with_plain_inputs(step)
    brand, version = load_for_image(step.inputs["brand"], step.inputs["version"])
    slot = json.loads((step.inputs["slot"] / "slot.json").read_text())
    arguments = tuple(
        argument
        for name in ("cmdline.toml", "arguments.toml")
        if name in step.inputs
        for argument in cmdline.parse(textfile.read(step.inputs[name]), name)
    )
    line = cmdline.fill(arguments, slot, str(version), brand.hostname)
    kernel = step.inputs["kernel"] / "bzImage"
    release = kernel_release(kernel.read_bytes())
    unsigned = step.build / "plain.efi"
    guest.progress(f"assemble the UKI of {brand.pretty_name(version)}, Linux {release}")
    certificate = authenticode.read_certificate(brand.keys.secure_boot_certificate)
    signer = _signer(brand, certificate)
    os_release = loader_release(brand, version)
    build_uki = partial(assemble, kernel, line, os_release, release, unsigned, step.build)
    policy = add_policy(build_uki, unsigned, authenticode.public_key(certificate), signer)
    images = {"strake.efi": unsigned, "systemd-boot.efi": LOADER}
    signed, missing = _sign_images(images, certificate, signer)
    if policy is not None:  # its signature becomes part of the UKI, which can be signed only then
        missing.pop("strake.efi", None)
        missing[POLICY] = policy.hex()
    for name, data in signed.items():
        (step.out / name).write_bytes(data)
    metadata: dict[str, object] = {
        "version": 1,
        "release": str(version),
        "name": f"{brand.id}_{version}",
        "kernel": release,
        "cmdline": line,
        "root_hash": slot["root_hash"],
        "test_key": brand.keys.test,
        "sha256": {name: hashlib.sha256(data).hexdigest() for name, data in signed.items()},
        "authenticode": {n: authenticode.pe_digest(d).hex() for n, d in signed.items()},
    }
    if missing:
        guest.progress("not signed: Secure Boot rejects this build; the next cut asks for the key")
        metadata["unsigned"] = missing
    (step.out / "uki.json").write_text(json.dumps(metadata, indent=1, sort_keys=True) + "\n")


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


def assemble(
    kernel: Path,
    line: str,
    release_text: str,
    uname: str,
    target: Path,
    scratch: Path,
    sections: Mapping[str, bytes],
) -> None:
    """Build an unsigned UKI with ukify. `sections` are added at the end, where preinit looks.

    A file `initrd` beside the kernel becomes its initrd.
    """
    initrd = kernel.with_name("initrd")
    for name, content in sections.items():
        (scratch / name).write_bytes(content)
    (scratch / "cmdline").write_text(line)
    (scratch / "os-release").write_text(release_text)
    run(
        [
            "ukify",
            "build",
            f"--linux={kernel}",
            *([f"--initrd={initrd}"] if initrd.exists() else []),
            f"--cmdline=@{scratch / 'cmdline'}",
            f"--os-release=@{scratch / 'os-release'}",
            f"--uname={uname}",
            *(f"--section={name}:@{scratch / name}" for name in sections),
            f"--stub={_stub_with_room(scratch)}",
            f"--output={target}",
        ]
    )
    target.write_bytes(bios.with_map(target.read_bytes(), line))


def _stub_with_room(scratch: Path) -> Path:
    """Return the stub with the section for the BIOS map, which must come before the kernel."""
    room, sbat, stub = (scratch / name for name in ("room", "sbat", "stub.efi"))
    room.write_bytes(bytes(bios.SECTION_BYTES))
    with STUB.open("rb") as image:  # without a kernel, ukify would put in an add-on's SBAT data
        sbat.write_bytes(pe.sections(image)[".sbat"].read(image).rstrip(b"\0"))
    sections = (f"--section={bios.SECTION}:@{room}", f"--sbat=@{sbat}")
    run(["ukify", "build", f"--stub={STUB}", *sections, f"--output={stub}"])
    return stub


def kernel_release(image: bytes) -> str:
    """Return the kernel release (`uname -r`) from a bzImage header, boot protocol 2.00 or later.

    Raises:
        ImageError: `image` is not a bzImage.
    """
    if image[0x202:0x206] != b"HdrS":
        raise ImageError("the kernel is not a bzImage")
    (offset,) = struct.unpack_from("<H", image, 0x20E)
    text, _, _ = image[0x200 + offset :][:256].partition(b"\0")
    return text.decode("ascii", "replace").split(" ")[0]


def _signer(brand: Brand, certificate: bytes) -> authenticode.Signer:
    if brand.keys.secure_boot_key is not None:
        return authenticode.openssl_signer(brand.keys.secure_boot_key)
    return signatures.signer(signatures.load(brand.directory), certificate)


def _sign_images(
    images: Mapping[str, Path], certificate: bytes, signer: authenticode.Signer
) -> tuple[dict[str, bytes], dict[str, str]]:
    """Sign the images. Return their contents, and the hex data to sign for each missing signature.

    An image whose signature is missing is returned unsigned.
    """
    signed: dict[str, bytes] = {}
    missing: dict[str, str] = {}
    for name, path in images.items():
        unsigned = path.read_bytes()
        try:
            signed[name] = authenticode.sign_pe(unsigned, certificate, signer)
        except signatures.NotSignedError as error:
            signed[name], missing[name] = unsigned, error.data.hex()
    return signed, missing


if __name__ == "__main__":
    guest.main(build)
