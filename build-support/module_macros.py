"""The BUILD file macro for a brand's own kernel modules. `brand_targets` calls it."""


def module_steps(debs, drivers, base):
    """Define the steps that build a brand's kernel modules. Return `[":modules"]`.

    `modules-compiled` compiles them. `modules` signs them, and adds what a machine needs to load
    them, such as the module index. The caller adds the returned list to the inputs of each step
    that ships or describes the modules.

    Args:
        debs: the addresses of the package sets in the brand's image.
        drivers: the `[[kernel_module]]` tables of brand.toml.
        base: the address of the brand's base with Debian's kernel.
    """
    files(name="module-sources", sources=["brand.toml", "modules/**"])  # noqa: F821
    tools = ["os/packages:dkms"]
    dkms_packages = []
    names = (driver.get("package", "") for driver in drivers)
    has_debian_driver = any(name and not name.endswith(".deb") for name in names)
    if has_debian_driver or any(driver.get("build_packages") for driver in drivers):
        lock = "modules/packages.lock"
        debian_packages(name="module-tools", lock=lock, set="module-tools")  # noqa: F821
        tools.append(":module-tools")
        # The same set is also passed as .deb files, from which the step picks the DKMS packages.
        # The set's other packages are their dependencies.
        debian_packages(name="module-debs", lock=lock, set="module-tools")  # noqa: F821
        dkms_packages.append(":module-debs")
    outputs = ["modules.tar", "index.json", "modules.json"]
    strake_step(  # noqa: F821
        name="modules-compiled",
        program="tools.modules.compile_step",
        tools=tools,
        debs=dkms_packages,
        dependencies=[":module-sources"],
        outputs=outputs,
    )
    strake_step(  # noqa: F821
        name="modules",
        program="tools.modules.install_step",
        tools="os/packages:mkimage",
        debs=[*debs, "os/packages:metal"],
        dependencies=[
            ":brand",
            base,
            ":modules-compiled",
            "os/metal:modules.toml",
            "os/modules:overlay",
            *package_files(debs),  # noqa: F821
        ],
        outputs=outputs,
    )
    return [":modules"]
