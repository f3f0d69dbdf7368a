"""The BUILD file macros for the metal flavor, and for architectures besides x86-64.

The metal flavor has Debian's kernel and its drivers. Other architectures have only that flavor.

A `strake_step` runs the module `program` in a sandbox made of the package set `tools`. It reads
`dependencies` and the package sets in `debs`, and writes `outputs`. The *base* is Debian's
packages, unpacked, and the *tree* is the root file system that is built on it. The *payload* is the
archive of the Python services that the image ships.
"""

# ruff: noqa: F821  Pants provides the target types, and the names of the other macro files.


def metal_base(debs, drivers=()):
    """Return the address of the metal flavor's base for a brand with these package sets.

    A brand that unpacks no packages of its own, and adds no drivers, shares the default brand's.
    """
    is_shared = unpacked_sets(debs) == ["os/packages:image"] and not drivers
    return "os/image:metal-base" if is_shared else ":metal-base"


def install_step(architecture=None):
    """Define the step in which dpkg installs a brand's packages, and return its address.

    `architecture` is None for x86-64, and the step is then `:installed`. For `arm64`, it is
    `:arm64-installed`, and reads arm64/packages.lock. The step `script-inputs` before it selects
    those files of the brand's overlay that the packages read.
    """
    prefix, folder = (f"{architecture}-", f"{architecture}/") if architecture else ("", "")
    lock = f"{folder}packages.lock"
    debian_packages(name=f"{prefix}added-packages", lock=lock, set="brand")
    debian_packages(name=f"{prefix}install-tools", lock=lock, set="brand-tools")
    debs = [f"os/packages/{folder}".rstrip("/") + ":image", f":{prefix}added-packages"]
    if architecture:
        # The emulator runs the maintainer scripts on the x86-64 host, so it is in that lock.
        debian_packages(name=f"{prefix}emulator", lock="packages.lock", set="brand-emulator")
        debs.append(f":{prefix}emulator")
    else:  # All architectures share this target, so it is defined only once.
        optional_files(
            name="package-files", sources=["install.lock", "packages/*.deb", "packages/debconf.txt"]
        )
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
    """Define a payload without the services of the parts that a brand removes (`without`).

    If none of those parts has Python services, nothing is defined: the brand uses the shared
    payload.
    """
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
    drivers=(),
):
    """Define the disk `metal`, and the other targets of that flavor, such as `metal-iso`.

    `brand` is the address of the brand's files, and `debs` are the package sets of its image.
    `tree_inputs` and `tree_params` are what the brand adds to its tree step. `architecture` is None
    for x86-64. `is_only` means that the brand has no lean flavor. The metal flavor then takes over
    that flavor's names:

        arguments               disk     other targets
        (neither)               metal    metal-tree, metal-iso, ...
        architecture="arm64"    arm64    arm64-tree, arm64-iso, ...
        is_only=True            image    tree, iso, ..., but still metal-base
    """
    disk = "metal"
    variant_params = {"flavor": "metal"}
    packages_dir = "os/packages"
    bios = ["os/image:bios"]
    boot_debs = []
    sbom_target = "papers"  # The name of the step that writes the SBOMs, on x86-64.
    base = metal_base(debs, drivers)
    if architecture:
        base = f":{architecture}-base"
        disk = architecture
        variant_params["architecture"] = architecture
        packages_dir = f"{packages_dir}/{architecture}"
        # Only x86-64 boots with a BIOS. Another architecture has its own EFI programs and shim.
        bios = []
        boot_debs = [f"{packages_dir}:efi", f"{packages_dir}:shim"]
        sbom_target = "sbom"
    debs = [*debs, f"{packages_dir}:metal"]
    prefix = "" if is_only else f"{disk}-"
    special_names = {"base": f"{disk}-base", "image": "image" if is_only else disk}

    def step(name, program, dependencies, outputs, debs=(), **params):
        strake_step(
            name=special_names.get(name, prefix + name),
            program=program,
            tools="os/packages:mkimage",
            debs=debs,
            dependencies=dependencies,
            params={**variant_params, **params},
            outputs=outputs,
        )

    kernel, tree, slot, uki = (f":{prefix}{name}" for name in ("kernel", "tree", "slot", "uki"))
    release = [brand, "release:version"]
    layout = "os/image:layout.toml"
    own_modules = [address for address in tree_inputs if address == ":modules"]
    step(
        "base",
        "tools.image.metal_base_step",
        ["os/packages:packages.toml", f"{packages_dir}:notices.json", "os/metal:modules.toml"],
        list(BASE_OUTPUTS),
        debs=unpacked_sets(debs),
        **({"drivers": list(drivers)} if drivers else {}),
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
        {**variant_params, **(tree_params or {})},
        brand,
    )
    step(
        "slot",
        "tools.image.slot_step",
        [base, f"{tree}-layer", layout],
        ["root.slot", "slot.json"],
        # Only the default brand has a size budget. Other brands' slots may fill the partition.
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
    # A brand's image may have container images built in. Their SBOMs are the same for all flavors,
    # so the metal flavor writes them only if the brand has no lean flavor.
    carried = sorted((tree_params or {}).get("images", ())) if is_only else []
    sbom_inputs = ["3rdparty/python:locks", f"{packages_dir}:notices.json", *package_files(debs)]
    step(
        sbom_target,
        "release.sbom.step",
        [tree, kernel, *release, *sbom_inputs, *own_modules],
        [*SBOM_OUTPUTS, *sbom_files(f"container-{name}" for name in carried)],
        debs=[*boot_debs, *debs, "os/packages:source"] if architecture else sbom_debs(debs),
        shipped=dict(SHIPPED_WHEELS),
        images=carried,
    )
    image_formats(
        f":{special_names['image']}",
        uki,
        slot,
        tree,
        brand,
        kernel=kernel,
        prefix=prefix,
        variant=variant_params,
        efi=boot_debs,
        only=("ec2", "iso", "qcow2") if architecture else None,
    )


def architecture_steps(
    architecture, brand, *, packages=False, extensions=(), without=(), drivers=()
):
    """Define all targets of an architecture besides x86-64, such as `arm64` and `arm64-docker`.

    `packages` says that the brand adds Debian packages. `extensions` names the brand's own system
    extensions, and `without` names the optional parts that the brand removes.
    """
    locked = f"os/packages/{architecture}"
    debs = [f"{locked}:image"]
    own = {"flavor": "metal", "architecture": architecture}
    installed = [install_step(architecture)] if packages else []
    if installed:
        debs.append(f":{architecture}-added-packages")
    own_payload_step(f"{architecture}-payload", "aarch64", without)
    params = {"without": list(without)} if without else {}
    metal_steps(brand, debs, installed, params, architecture=architecture, drivers=drivers)
    notices = f"{locked}:notices.json"
    release = [brand, "release:version"]
    rules = ["os/packages:packages.toml", notices]

    def step(name, program, sets, dependencies, outputs, params=None, **fields):
        strake_step(
            name=f"{architecture}-{name}",
            program=program,
            tools="os/packages:mkimage",
            debs=[f"{locked}:{package_set}" for package_set in sets],
            dependencies=dependencies,
            params={**own, **(params or {})},
            outputs=outputs,
            **fields,
        )

    def extension(target, name, sets, inputs, program="sysext", archive=False, **fields):
        """Define the system extension `name`. With `archive`, also write its files as a tar."""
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
        program="console",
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
