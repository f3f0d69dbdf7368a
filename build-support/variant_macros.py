"""The BUILD file macros for the metal flavor, and for architectures besides x86-64."""

# ruff: noqa: F821  Pants provides the target types, and the names of the other macro files.


def metal_base(debs):
    """Return the address of the metal flavor's base for a brand with these package sets."""
    return "os/image:metal-base" if unpacked_sets(debs) == ["os/packages:image"] else ":metal-base"


def install_step(architecture=None):
    """Define the step in which dpkg installs a brand's packages, and return its address."""
    prefix, folder = (f"{architecture}-", f"{architecture}/") if architecture else ("", "")
    lock = f"{folder}packages.lock"
    debian_packages(name=f"{prefix}added-packages", lock=lock, set="brand")
    debian_packages(name=f"{prefix}install-tools", lock=lock, set="brand-tools")
    debs = [f"os/packages/{folder}".rstrip("/") + ":image", f":{prefix}added-packages"]
    if architecture:
        debian_packages(name=f"{prefix}emulator", lock="packages.lock", set="brand-emulator")
        debs.append(f":{prefix}emulator")
    else:
        optional_files(name="package-files", sources=["install.lock", "packages/*.deb"])
    strake_step(
        name=f"{prefix}script-inputs",
        program="tools.install.select_step",
        on_host=True,
        tools=f":{prefix}install-tools",
        debs=[f":{prefix}added-packages"],
        dependencies=[":brand", ":package-files", "os/packages:install"],
        params={"architecture": architecture} if architecture else {},
        outputs=["files.tar", "files.json", "paths.json"],
    )
    strake_step(
        name=f"{prefix}installed",
        program="tools.install.step",
        on_host=True,
        tools=f":{prefix}install-tools",
        debs=debs,
        dependencies=[
            ":package-files",
            f":{prefix}script-inputs",
            "os/packages:install",
            "os/rootfs:base-config",
        ],
        outputs=["layer.tar", "layer.json", "report.json"],
    )
    return f":{prefix}installed"


def own_payload_step(name, machine, without):
    """Define a brand's own payload, if a part that it removes (`without`) has Python packages."""
    prefixes = tuple(prefix for part, prefix in PART_SERVICES if part in without)
    if prefixes:
        services = [service for service in IMAGE_SERVICES if not service.startswith(prefixes)]
        payload_step(name, machine, services)


def metal_steps(
    brand,
    debs=("os/packages:image",),
    tree_inputs=(),
    tree_params=None,
    *,
    architecture=None,
    is_only=False,
):
    """Define the disk `metal`, and the other targets of that flavor, such as `metal-iso`.

    `tree_inputs` and `tree_params` are what the brand adds to its tree step. For another
    `architecture` than x86-64, its name takes the place of `metal` in the names of the targets.
    If the flavor `is_only`, it has all formats, and its targets have the names of the default
    flavor's, such as `image` and `iso`.
    """
    disk, own, locked = "metal", {"flavor": "metal"}, "os/packages"
    bios, boot_debs, sbom = ["os/image:bios"], [], "papers"
    base = metal_base(debs)
    if architecture:
        base = f":{architecture}-base"
        disk, own["architecture"], locked = architecture, architecture, f"{locked}/{architecture}"
        bios, boot_debs, sbom = [], [f"{locked}:efi", f"{locked}:shim"], "sbom"
    debs = [*debs, f"{locked}:metal"]
    prefix = "" if is_only else f"{disk}-"
    names = {"base": f"{disk}-base", "image": "image" if is_only else disk}

    def step(name, program, dependencies, outputs, tools="mkimage", debs=(), **params):
        strake_step(
            name=names.get(name, prefix + name),
            program=program,
            tools=f"os/packages:{tools}",
            debs=debs,
            dependencies=dependencies,
            params={**own, **params},
            outputs=outputs,
        )

    kernel, tree, slot, uki = (f":{prefix}{name}" for name in ("kernel", "tree", "slot", "uki"))
    release, layout = [brand, "release:version"], "os/image:layout.toml"
    drivers = [each for each in tree_inputs if each == ":modules"]
    step(
        "base",
        "tools.image.metal_base_step",
        ["os/packages:packages.toml", f"{locked}:notices.json", "os/metal:modules.toml"],
        ["base.tar", "base.json"],
        debs=unpacked_sets(debs),
    )
    step(
        "kernel",
        "tools.image.metal_kernel_step",
        [base, "os/metal:modules.toml", "os/metal:initrd"],
        ["bzImage", "config", "initrd", "kernel.json"],
    )
    tree_step(
        f"{prefix}tree",
        base,
        ["root.tar", "tree.json", "elf.json"],
        ["os/metal:changes", *tree_inputs],
        {**own, **(tree_params or {})},
        brand,
    )
    step(
        "slot",
        "tools.image.slot_step",
        [base, f"{tree}-layer", layout],
        ["root.slot", "slot.json"],
        budget=brand == "os/brands/strake:brand",
    )
    uki_inputs = [kernel, *release, "os/image:cmdline.toml", "os/metal:arguments.toml"]
    step(
        "uki",
        "tools.image.uki_step",
        [slot, *uki_inputs],
        ["strake.efi", "systemd-boot.efi", "uki.json"],
        debs=boot_debs or ["os/packages:shim"],
    )
    step(
        "development",
        "tools.image.development_step",
        [base, f"{tree}-layer", layout, *uki_inputs],
        list(DEVELOPMENT_OUTPUTS),
        debs=boot_debs or ["os/packages:shim"],
    )
    step(
        "image",
        "tools.image.disk_step",
        [
            slot,
            uki,
            kernel,
            layout,
            *bios,
            "os/image:loader.conf",
            "os/image:startup.nsh",
        ],
        [*IMAGE_OUTPUTS, "initrd"],
    )
    carried = sorted((tree_params or {}).get("images", ())) if is_only else []
    sbom_inputs = ["3rdparty/python:locks", f"{locked}:notices.json", *package_files(debs)]
    step(
        sbom,
        "release.sbom.step",
        [tree, kernel, *release, *sbom_inputs, *drivers],
        [*SBOM_OUTPUTS, *sbom_files(f"container-{name}" for name in carried)],
        debs=[*boot_debs, *debs, "os/packages:source"] if architecture else sbom_debs(debs),
        shipped=dict(SHIPPED_WHEELS),
        images=carried,
    )
    if is_only:
        image_formats(":image", uki, slot, tree, brand, metal_kernel=kernel)
        return
    templates = "os/image/formats:templates"
    if not architecture:  # Only PXE needs it.
        parts = [tree, slot, kernel, templates]
        step("initrd", "tools.formats.initrd_step", parts, ["root.cpio.zst"])
    live = [tree, slot, uki, *release, templates]
    step("live", "tools.formats.live_step", live, list(LIVE_OUTPUTS), debs=boot_debs)
    inputs = [f":{disk}", *release, "os/image/formats:formats.toml", templates]
    initrd = f":{disk}-initrd"
    for name, more, outputs in (
        ("ec2", [], ["register.sh"]),
        ("iso", [f":{disk}-live", uki, *bios], ["system.iso"]),
        ("qcow2", [], ["disk.qcow2"])
        if architecture
        else ("pxe", [initrd], ["vmlinuz", "root.cpio.zst", "boot.ipxe"]),
    ):
        step(name, "tools.formats.step", inputs + more, outputs, "formats", format=name)


def architecture_steps(
    architecture, brand, *, packages=False, extensions=(), dpkg=False, without=()
):
    """Define all targets of an architecture besides x86-64, such as `arm64` and `arm64-docker`.

    The keyword arguments are those of `brand_image`.
    """
    locked = f"os/packages/{architecture}"
    debs, own = [f"{locked}:image"], {"flavor": "metal", "architecture": architecture}
    installed = [install_step(architecture)] if packages and dpkg else []
    if installed:
        debs.append(f":{architecture}-added-packages")
    elif packages:
        name, lock = f"{architecture}-packages", f"{architecture}/packages.lock"
        debian_packages(name=name, lock=lock, set="brand")
        debs.append(f":{name}")
    own_payload_step(f"{architecture}-payload", "aarch64", without)
    params = {"without": list(without)} if without else {}
    metal_steps(brand, debs, installed, params, architecture=architecture)
    notices, release = f"{locked}:notices.json", [brand, "release:version"]
    rules = ["os/packages:packages.toml", notices]

    def step(name, program, sets, dependencies, outputs, params=None, **fields):
        strake_step(
            name=f"{architecture}-{name}",
            program=program,
            tools="os/packages:mkimage",
            debs=[f"{locked}:{each}" for each in sets],
            dependencies=dependencies,
            params={**own, **(params or {})},
            outputs=outputs,
            **fields,
        )

    def extension(target, name, sets, inputs, program="sysext", archive=False, **fields):
        inputs = [f":{architecture}-base", *release, "os/image:layout.toml", *rules, *inputs]
        outputs = [f"{name}.raw", f"{name}.json", *([f"{name}.tar"] if archive else [])]
        params = {"name": name, "archive": archive}
        step(target, f"tools.image.{program}_step", sets, inputs, outputs, params, **fields)

    for name in ("docker", "kubernetes"):
        extension(name, name, [name], [f"os/image:{name}"])
    for name in extensions:
        extension(f"extension-{name}", name, [], [":extensions", *installed], archive=True)
    extension(
        "cockpit",
        "cockpit",
        ["cockpit"],
        ["os/image:cockpit", "services/console:pages", "services/fleet/api:static"],
        "console",
        archive=True,
        payload=CONSOLE_SERVICES,
    )
    step("toolbox", "tools.image.toolbox_step", ["toolbox"], rules, ["toolbox.tar"])
    parts = [name for name in PARTS if name not in without]
    step(
        "parts-sbom",
        "release.sbom.parts_step",
        parts,
        [*release, f"{locked}:lock", notices, *([":extensions"] if extensions else [])],
        sbom_files([*parts, *(f"extension-{name}" for name in extensions)]),
        {"sets": parts, "extensions": list(extensions)},
    )
