"""BUILD file macros that define the targets of a brand.

`brand_targets` defines all targets in a brand's directory. The Pants plugin calls it with each
brand.toml but the default brand's, whose targets are defined next to their inputs, in os/ and
release/sbom.

A `strake_step` is a hermetic build step. It runs the module `program` in a sandbox made of the
package set `tools`, reads `dependencies` and the package sets in `debs`, and writes `outputs`. The
*base* is Debian's packages, unpacked. The *tree* is the root file system that is built on it. Names
that this file does not define come from the Pants plugin, or from the other macro files here.

An SBOM is a software bill of materials, and a UKI is a unified kernel image. The *payload* is the
archive of the Python services that the image ships.

`image_formats` defines one target per entry of os/image/formats/formats.toml.
tools/formats/table_test.py checks that the two lists match.
"""

IMAGE_SERVICES = (
    "services/cluster/ctl",
    "services/cluster/daemon",
    "services/cluster/flannel",
    "services/cluster/securing",
    "services/cluster/setup",
    "services/config",
    "services/config/cloud",
    "services/config/group_config",
    "services/config/disks",
    "services/config/encryption",
    "services/config/secureboot",
    "services/containers/cli",
    "services/containers/rkt",
    "services/etcd/ctl",
    "services/etcd/entry_point.py:package",
    "services/etcd/server",
    "services/etcmerge",
    "services/health",
    "services/health/workloads",
    "services/installer",
    "services/lib/runtime/launcher.py",
    "services/package_files",
    "services/selinux",
    "services/update/agent",
    "services/update/ctl",
    "services/update/extensions",
    "services/update/locksmith",
    "services/update/locksmithctl",
    "services/update/mirrored_disk",
    "services/update/repository",
)
"""The Python packages that every brand's image ships, together with their imports."""

PART_SERVICES = (
    ("etcd", "services/etcd/"),
    ("fleet", "services/cluster/"),
    ("fleet", "services/config/group_config"),
    ("gear", "services/containers/cli"),
    ("rkt", "services/containers/rkt"),
)
"""Pairs of a part that a brand may remove (tools/optional_parts.py) and a prefix of services.

A brand that removes `etcd`, for example, ships none of the `IMAGE_SERVICES` below services/etcd/.
"""

CONSOLE_SERVICES = (
    "services/console/accounts",
    "services/console/cluster",
    "services/console/containers",
    "services/console/login",
    "services/console/network",
    "services/console/reboots",
    "services/console/storage",
)
"""The Python packages that the web console's extension ships, together with their imports."""

IMAGE_WHEELS = ("protobuf", "securesystemslib", "tuf", "urllib3")
"""Dependencies of the services that Debian does not provide in the required version."""

SHIPPED_WHEELS = (("default.lock", IMAGE_WHEELS), ("mypyc.lock", ("mypy",)))
"""The Python packages in the image. The compiled modules contain mypyc's runtime, part of mypy."""

PACKAGE_INPUTS = ("os/packages:packages.toml", "os/packages:notices.json")
"""The inputs of a step that unpacks packages: the files to omit, and linked code's notices."""

BASE_OUTPUTS = ("base.tar", "base.json", "stale-rules.txt")

IMAGE_OUTPUTS = (
    "bzImage",
    "disk.raw.zst",
    "image.json",
    "root.slot",
    "slot.json",
    "strake.efi",
    "uki.json",
)

DEVELOPMENT_OUTPUTS = ("root.slot", "slot.json", "strake.efi", "uki.json")

LAYER_OUTPUTS = (
    "covered.json",
    "excerpt.json",
    "excerpt.tar",
    "layer.json",
    "layer.tar",
    "tree.json",
)

LIVE_OUTPUTS = ("live.efi", "uki.json")

CERTIFICATE_OUTPUTS = (
    "certificate.cer",
    "certificate.pem",
    "certificate.esl",
    "PK.auth",
    "KEK.auth",
    "db.auth",
    "ec2.txt",
    "azure.json",
)

SBOM_INPUTS = ("3rdparty/python:locks", "os/packages:notices.json")

SBOM_OUTPUTS = (
    "sbom.spdx.json",
    "sbom.cdx.json",
    "packages.json",
    "packages.json.xz",
    "files.json.xz",
    "symbols.json",
)

PARTS = ("cockpit", "docker", "kubernetes", "toolbox")
"""The package sets that a release offers as downloads of their own."""

PIP_SETTINGS = (
    "PIP_INDEX_URL",
    "PIP_EXTRA_INDEX_URL",
    "PIP_FIND_LINKS",
    "PIP_CERT",
    "PIP_CONFIG_FILE",
    "http_proxy",
    "https_proxy",
    "all_proxy",
    "no_proxy",
    "HTTP_PROXY",
    "HTTPS_PROXY",
    "ALL_PROXY",
    "NO_PROXY",
    "PIP_PROXY",
    "SSL_CERT_FILE",
    "SSL_CERT_DIR",
)
"""Environment variables that configure pip's package index, proxy and CA certificates."""

NPM_SETTINGS = ("NPM_CONFIG_REGISTRY", "npm_config_registry", "NODE_EXTRA_CA_CERTS")
"""Environment variables that configure npm's registry and CAs. npm also reads `~/.npmrc`."""


def kernel_step():
    """Define the target `kernel`, which compiles the kernel with the output of `:config`."""
    strake_step(  # noqa: F821
        name="kernel",
        program="tools.kernel.step",
        tools="os/packages:kbuild",
        debs=["os/packages:source"],
        dependencies=[":config"],
        outputs=["bzImage", "config", "System.map", "kernel.json", "inputs.json.xz"],
        # Of all the code that the step imports, only a change to these files compiles the kernel
        # again.
        key_sources=[
            "tools/debian/unpack.py",
            "tools/kernel/config.py",
            "tools/kernel/inputs.py",
            "tools/kernel/source.py",
            "tools/kernel/step.py",
            "tools/sandbox/_sandbox.py",
            "tools/sandbox/enter.py",
        ],
    )


def image_formats(
    image, uki, slot, tree, brand, *, kernel=None, prefix="", variant=None, efi=(), only=None
):
    """Define the targets `initrd` and `live`, and one per format, from the given addresses.

    Args:
        kernel: Debian's kernel, whose modules go into the initrd. The lean flavor has none.
        prefix: the start of each target's name, such as `metal-`.
        variant: the parameters that name the flavor and the architecture.
        efi: the package sets with the EFI programs of another architecture than x86-64. Only x86-64
            boots with a BIOS.
        only: the formats to define, if not all.
    """
    variant = variant or {}
    release = [brand, "release:version"]
    templates = "os/image/formats:templates"
    if only is None or "pxe" in only:
        strake_step(  # noqa: F821
            name=f"{prefix}initrd",
            program="tools.formats.initrd_step",
            tools="os/packages:mkimage",
            dependencies=[tree, slot, *([kernel] if kernel else []), templates],
            params=variant,
            outputs=["root.cpio.zst"],
        )
    strake_step(  # noqa: F821
        name=f"{prefix}live",
        program="tools.formats.live_step",
        tools="os/packages:mkimage",
        debs=efi,
        dependencies=[tree, slot, uki, *release, templates],
        params=variant,
        outputs=list(LIVE_OUTPUTS),
    )
    bios = [] if efi else ["os/image:bios"]
    for name, outputs, tools, extra_inputs in (
        ("qcow2", ["disk.qcow2"], "formats", []),
        ("vmdk", ["disk.vmdk"], "formats", []),
        ("ova", ["machine.ova"], "formats", []),
        ("azure", ["disk.vhd.zst"], "formats", []),
        ("ec2", ["register.sh"], "formats", []),
        ("gce", ["disk.tar.gz"], "formats", []),
        ("gz", ["disk.raw.gz"], "formats", []),
        ("vagrant", ["vagrant.box"], "mkimage", []),
        ("pxe", ["vmlinuz", "root.cpio.zst", "boot.ipxe"], "formats", [f":{prefix}initrd"]),
        ("iso", ["system.iso"], "formats", [f":{prefix}live", uki, *bios]),
        ("certificate", list(CERTIFICATE_OUTPUTS), "formats", []),
    ):
        if only is None or name in only:
            inputs = [image, *release, "os/image/formats:formats.toml", templates, *extra_inputs]
            strake_step(  # noqa: F821
                name=prefix + name,
                program="tools.formats.step",
                tools=f"os/packages:{tools}",
                dependencies=inputs,
                params={"format": name, **variant},
                outputs=outputs,
            )


def release_sbom(
    tree,
    kernel,
    brand,
    debs,
    version="release:version",
    *,
    images=(),
    extensions=(),
    drivers=(),
    without=(),
):
    """Define the targets that describe a release.

    `papers` has the system's SBOMs, the package list with changelogs, library symbols, and the
    SBOMs of the carried container `images`. `parts-sbom` has the SBOMs of the toolbox and of the
    system extensions, including the brand's own `extensions`, with the kernel modules of `drivers`.
    """
    strake_step(  # noqa: F821
        name="papers",
        program="release.sbom.step",
        tools="os/packages:mkimage",
        debs=sbom_debs(debs),
        dependencies=[tree, kernel, brand, version, *SBOM_INPUTS, *package_files(debs)],
        params={"shipped": dict(SHIPPED_WHEELS), "images": list(images)},
        outputs=[*SBOM_OUTPUTS, *sbom_files(f"container-{name}" for name in images)],
    )
    parts_sbom(brand, version, extensions, drivers, without)


def parts_sbom(brand, version="release:version", extensions=(), drivers=(), without=()):
    """Define the target `parts-sbom`, `without` some of the `PARTS`. See `release_sbom`."""
    parts = [name for name in PARTS if name not in without]
    strake_step(  # noqa: F821
        name="parts-sbom",
        program="release.sbom.parts_step",
        tools="os/packages:mkimage",
        debs=[f"os/packages:{name}" for name in parts],
        dependencies=[
            brand,
            version,
            "os/packages:lock",
            "os/packages:notices.json",
            *([":extensions", *drivers] if extensions else []),
        ],
        params={"sets": parts, "extensions": list(extensions)},
        outputs=sbom_files([*parts, *(f"extension-{name}" for name in extensions)]),
    )


def package_files(debs):
    """Return the target with a brand's own .deb files in a list, or an empty list.

    `debs` are the package sets of a step. Most sets are only unpacked, but dpkg installs a set
    whose name ends in `added-packages`. Only that set can contain the brand's own .deb files.
    """
    is_installed = any(address.endswith("added-packages") for address in debs)
    return [":package-files"] if is_installed else []


def unpacked_sets(debs):
    """Return the package sets that are unpacked into the base: all that dpkg does not install."""
    return [address for address in debs if not address.endswith("added-packages")]


def sbom_debs(debs):
    """Return the package sets of a system's SBOM.

    The order matters: if two sets have the same package, the SBOM describes that of the later set.
    """
    loaders = ["os/packages:grub", "os/packages:shim"]
    return ["os/packages:mkimage-debs", *loaders, *debs, "os/packages:source"]


def sbom_files(names):
    """Return the file names of the SBOMs with these names, in both formats."""
    return [f"{name}.{suffix}.json" for name in names for suffix in ("spdx", "cdx")]


def manual_step(name, brand, look):
    """Define a step that builds the manual's site with a brand's name and colours."""
    strake_step(  # noqa: F821
        name=name,
        program="release.manual.step",
        tools="os/packages:mkimage",
        site_packages="docs",
        dependencies=["docs:docs", brand, look, "release:version"],
        outputs=["manual.tar.gz"],
    )


def brand_image(packages=False, kernel=False, debs=("os/packages:image",), *_, images=(), **__):
    """Accept the call in the BUILD file of a brand that `./strake brand lock` has not migrated."""
    if list(debs) != ["os/packages:image"] or any(":" in image for image in images):
        name = build_file_dir().name  # noqa: F821
        raise ValueError(f"these settings belong in brand.toml: run ./strake brand lock {name}")


def unique(names):
    """Return the names in their order, each once."""
    return list(dict.fromkeys(names))


def brand_flavors(settings):
    """Return the flavors in a brand.toml, which may have the former keys for them."""
    former = ["metal"] if settings.get("metal_only") else ["lean"]
    return [*settings.get("flavors", former), *settings.get("add", {}).get("flavors", ())]


def brand_targets(settings, *, has_containerfile):
    """Define all targets of the brand in the current directory. `settings` is its brand.toml.

    The base tree and the kernel are shared with the default brand unless the brand changes them.
    `image`, `qcow2` and the other targets without a prefix are those of the lean flavor, if the
    brand has it, and otherwise those of the metal flavor.
    """
    add = settings.get("add", {})
    modules = settings.get("kernel_module", ())
    drivers = unique(add.get("drivers", ()))
    kernel = bool(add.get("kernel_fragments"))
    packages = bool(add.get("packages") or drivers)  # Drivers bring the packages of their firmware.
    debs = ["os/packages:image", *add.get("package_sets", ())]
    architectures = unique(add.get("architectures", ()))
    of_modules = [module["extension"] for module in modules if "extension" in module]
    extensions = unique([*add.get("extensions", ()), *of_modules])
    images = settings.get("container_image", ())
    without = sorted({*settings.get("remove", {}).get("parts", ())})
    flavors = brand_flavors(settings)
    # A brand needs no overlay. The steps report a required file that is missing.
    optional_files(  # noqa: F821
        name="brand",
        sources=[
            "brand.toml",
            "logo.svg",
            "config/*",
            "keys/*",
            "install.lock",
            "trust/*.root.json",
            "overlay/**",
            "!overlay/**/BUILD",
            *(f"{name}/overlay/**" for name in architectures),
            *(f"!{name}/overlay/**/BUILD" for name in architectures),
            *(f"{name}/notices.json" for name in architectures if packages),
            *(["notices.json"] if packages else []),
            # Steps validate brand.toml, which names these files.
            *(["kernel.d/*"] if kernel else []),
        ],
    )
    files(name="look", sources=["*.toml"])  # noqa: F821
    manual_step("manual", ":brand", ":look")
    base = "os/image:base"
    own_kernel = "os/kernel:kernel"
    # Keyword arguments for `container_steps`, which passes them on to the tree step: the output of
    # dpkg's installation, if there is one, and the parts to leave out.
    additions = {"inputs": [], "without": tuple(without)}
    own_payload_step("payload", "x86_64", without)  # noqa: F821
    if packages:
        debs.append(":added-packages")
        additions["inputs"] = [install_step()]  # noqa: F821
    if kernel:
        own_kernel = ":kernel"
        files(name="kernel.d", sources=["kernel.d/*"])  # noqa: F821
        strake_step(  # noqa: F821
            name="config",
            program="tools.kernel.config_step",
            tools="os/packages:kbuild",
            debs=["os/packages:source"],
            dependencies=["os/kernel:fragments", "os/kernel:hardening.toml", ":kernel.d"],
            params={"layers": ["kernel.d"]},
            outputs=["config", "symbols.json"],
        )
        kernel_step()
    metal = metal_base(debs, drivers)  # noqa: F821
    own_modules = module_steps(debs, modules, metal) if modules else []  # noqa: F821
    metal_only = "lean" not in flavors
    flavor = {"flavor": "metal"} if metal_only else {}
    if metal_only:
        inputs, params = container_steps(base, has_containerfile, images, **additions)
        base = metal
        part_steps(base, ":brand", params=flavor)
        parts_sbom(":brand", extensions=extensions, drivers=own_modules, without=without)
    else:
        inputs, params = image_steps(
            base, own_kernel, debs, has_containerfile, images, extensions, own_modules, **additions
        )
    if "metal" in flavors:
        metal_steps(  # noqa: F821
            ":brand", debs, [*inputs, *own_modules], params, is_only=metal_only, drivers=drivers
        )
    for name in architectures:
        architecture_steps(  # noqa: F821
            name,
            ":brand",
            packages=packages,
            extensions=extensions,
            without=without,
            drivers=drivers,
        )
    if extensions:
        files(name="extensions", sources=["extensions/**", "!extensions/**/BUILD"])  # noqa: F821
    for name in extensions:
        strake_step(  # noqa: F821
            name=f"extension-{name}",
            program="tools.image.sysext_step",
            tools="os/packages:mkimage",
            dependencies=[
                base,
                ":brand",
                ":extensions",
                "release:version",
                "os/image:layout.toml",
                *PACKAGE_INPUTS,
                *own_modules,
                *additions["inputs"],
            ],
            params={"name": name, "archive": True, **flavor},
            outputs=[f"{name}.raw", f"{name}.json", f"{name}.tar"],
        )


def tree_step(name, base, outputs, inputs=(), params=None, brand=":brand", *, is_interpreted=False):
    """Define the two steps that build a brand's root tree, with further `inputs`.

    With the name `tree`, the step `tree-layer` builds only what the tree changes in the base. The
    step `tree` merges the base and that layer into root.tar. The disk image is made from the base
    and the layer directly, so it does not wait for root.tar. A tree that `is_interpreted` lacks
    etcd's compiled modules.
    """
    params = params or {}
    prefix = f"{params['architecture']}-" if "architecture" in params else ""
    without = params.get("without", ())
    # The compiled modules are needed only with etcd.
    compiled = [] if is_interpreted or "etcd" in without else [f"os/rootfs:{prefix}compiled"]
    # A brand that removes a part with Python services has a `payload` target in its own directory.
    # All other brands share the one in os/rootfs.
    has_own_payload = any(part in without for part, _ in PART_SERVICES)
    strake_step(  # noqa: F821
        name=f"{name}-layer",
        program="tools.image.tree_step",
        tools="os/packages:mkimage",
        dependencies=[
            base,
            brand,
            "release:version",
            *compiled,
            f"{'' if has_own_payload else 'os/rootfs'}:{prefix}payload",
            "os/rootfs:overlay",
            "os/rootfs:setuid.toml",
            "os/rootfs:tree.toml",
            "os/selinux:policy",
            *inputs,
        ],
        # `./strake cut` adds Secure Boot signatures to this file between its builds. If the file
        # were an input, each addition would rebuild the tree.
        exclude_inputs=["brand/keys/secure-boot.json"],
        params=params,
        outputs=sorted({*outputs, *LAYER_OUTPUTS} - {"root.tar"}),
    )
    strake_step(  # noqa: F821
        name=name,
        program="tools.image.root_step",
        tools="os/packages:mkimage",
        dependencies=[base, f":{name}-layer"],
        params=params,
        outputs=outputs,
    )


def payload_step(name, machine, services=IMAGE_SERVICES):
    """Define the step that packs the Python services, with the wheels for one kind of CPU."""
    strake_step(  # noqa: F821
        name=name,
        program="tools.image.payload_step",
        tools="os/packages:mkimage",
        payload=services,
        payload_wheels=IMAGE_WHEELS,
        payload_machine=machine,
        outputs=["payload.tar", "payload.json", "notices"],
    )


def container_steps(base, containerfile, images, inputs=(), without=()):
    """Define a brand's container builds. Return the inputs and parameters for its tree step.

    The returned inputs are the given `inputs`, followed by the container builds. There are up to
    two parameters. `without` has the parts that the brand removes. `images` maps each container
    image that the release carries to the name of the target that builds it. The directory
    images/agent gives {"agent": "image-agent"}, and `target = "./app:main"` gives
    {"agent": "main"}. The argument `images` has the `[[container_image]]` tables.
    """
    params = {"without": list(without)} if without else {}
    if containerfile:
        # The tree that the Containerfile starts from. It is not complete yet, so it is not checked.
        tree_step("base-tree", base, ["root.tar"], inputs, {**params, "unchecked": True})
    inputs = list(inputs)
    carried = {}
    for image in images:
        name = image["name"]
        address = image.get("target")
        if not address:  # a directory in images/, which needs a target
            address = f":image-{name}"
            folder = f"images/{name}"
            container_image(  # noqa: F821
                name=f"image-{name}",
                context=folder,
                sources=[f"{folder}/**"],
                tag=f"localhost/{name}:latest",
            )
        inputs.append(address)
        carried[name] = address.rpartition(":")[2]
    if images:
        inputs.append("os/image:carried")
    if containerfile:
        container_image(  # noqa: F821
            name="containerfile",
            system=True,
            sources=["**", "!keys/**", "!trust/**", "!images/**"],
            dependencies=[":base-tree"],
        )
        inputs.append(":containerfile")
    return inputs, {**params, "images": carried} if images else params


def image_steps(
    base, kernel, debs, containerfile=False, images=(), extensions=(), drivers=(), **additions
):
    """Define a brand's steps from the root tree to the image formats and the SBOM.

    Return the further inputs and the parameters of its tree step.
    """
    inputs, params = container_steps(base, containerfile, images, **additions)
    tree_step("tree", base, ["root.tar", "tree.json", "elf.json"], inputs, params)
    disk_steps(base=base, tree=":tree", kernel=kernel, brand=":brand", budget=False)
    image_formats(image=":image", uki=":uki", slot=":slot", tree=":tree", brand=":brand")
    carried = sorted(params.get("images", ()))
    release_sbom(
        ":tree",
        kernel,
        ":brand",
        debs,
        images=carried,
        extensions=extensions,
        drivers=drivers,
        without=params.get("without", ()),
    )
    return inputs, params


def disk_steps(
    base,
    tree,
    kernel,
    brand,
    image="image",
    docker="docker",
    *,
    cockpit="cockpit",
    kubernetes="kubernetes",
    budget=True,
):
    """Define the steps from a root tree to a bootable disk, and the optional downloads.

    The targets are `slot` (the root file system with its dm-verity hash tree), `uki` (the signed
    unified kernel image), `development` (both, for `./strake push`), the disk, the extensions with
    Docker Engine, the web console and the host for Kubernetes, and `toolbox` (a container image
    with debugging tools). `image`, `docker`, `cockpit` and `kubernetes` name the targets of the
    disk and the extensions. The other arguments are target addresses.

    With `budget`, the build fails if the slot exceeds the size budget of the default brand. Other
    brands pass False, and their slot may fill its partition.
    """
    strake_step(  # noqa: F821
        name="slot",
        program="tools.image.slot_step",
        tools="os/packages:mkimage",
        dependencies=[base, f"{tree}-layer", "os/image:layout.toml"],
        params={} if budget else {"budget": False},
        outputs=["root.slot", "slot.json"],
    )
    strake_step(  # noqa: F821
        name="uki",
        program="tools.image.uki_step",
        tools="os/packages:mkimage",
        debs=["os/packages:shim"],
        dependencies=[":slot", kernel, brand, "release:version", "os/image:cmdline.toml"],
        outputs=["strake.efi", "systemd-boot.efi", "uki.json"],
    )
    strake_step(  # noqa: F821
        name="development",
        program="tools.image.development_step",
        tools="os/packages:mkimage",
        debs=["os/packages:shim"],
        dependencies=[
            base,
            f"{tree}-layer",
            kernel,
            brand,
            "release:version",
            "os/image:cmdline.toml",
            "os/image:layout.toml",
        ],
        outputs=list(DEVELOPMENT_OUTPUTS),
    )
    strake_step(  # noqa: F821
        name=image,
        program="tools.image.disk_step",
        tools="os/packages:mkimage",
        dependencies=[
            ":slot",
            ":uki",
            kernel,
            "os/image:bios",
            "os/image:layout.toml",
            "os/image:loader.conf",
            "os/image:startup.nsh",
        ],
        outputs=list(IMAGE_OUTPUTS),
    )
    part_steps(base, brand, docker, cockpit, kubernetes)


def part_steps(
    base, brand, docker="docker", cockpit="cockpit", kubernetes="kubernetes", params=None
):
    """Define the system extensions that every brand has, and `toolbox`. See `disk_steps`."""
    params = params or {}
    for name, target in (("docker", docker), ("kubernetes", kubernetes)):
        strake_step(  # noqa: F821
            name=target,
            program="tools.image.sysext_step",
            tools="os/packages:mkimage",
            debs=[f"os/packages:{name}"],
            dependencies=[
                base,
                brand,
                "release:version",
                f"os/image:{name}",
                "os/image:layout.toml",
                *PACKAGE_INPUTS,
            ],
            params={"name": name, **params},
            outputs=[f"{name}.raw", f"{name}.json"],
        )
    strake_step(  # noqa: F821
        name=cockpit,
        program="tools.image.console_step",
        tools="os/packages:mkimage",
        debs=["os/packages:cockpit"],
        dependencies=[
            base,
            brand,
            "release:version",
            "os/image:cockpit",
            "os/image:layout.toml",
            *PACKAGE_INPUTS,
            "services/console:pages",
            "services/fleet/api:static",
        ],
        payload=CONSOLE_SERVICES,
        params={"name": "cockpit", "archive": True, **params},
        outputs=["cockpit.raw", "cockpit.json", "cockpit.tar"],
    )
    strake_step(  # noqa: F821
        name="toolbox",
        program="tools.image.toolbox_step",
        tools="os/packages:mkimage",
        debs=["os/packages:toolbox"],
        dependencies=PACKAGE_INPUTS,
        outputs=["toolbox.tar"],
    )
