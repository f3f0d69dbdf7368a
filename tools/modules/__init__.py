"""A brand's own kernel modules, for the metal flavor on x86-64.

    modules/, DKMS packages ──► compile_step ──► install_step ──► metal-tree, extension-NAME

Only `install_step` sees keys and signatures, so signing compiles nothing again.

The parts, from top to bottom:

    compile_step  compiles the drivers
    builder       runs DKMS or the kernel's own build system
    sources       unpacks a driver's sources, and picks the files that accompany its modules
    install_step  signs the modules, and adds what a machine needs to find and load them
    conflicts     pure logic: the modules that a machine could not load where they are shipped
    modinfo       reads what a module says about itself
    signature     the format of a module's signature
    errors        the exception of `tools.modules`

`tools.module_settings` reads the `[[kernel_module]]` tables of brand.toml, each of which is a
driver. `tools.image.module_bundle` is the format of both steps' outputs.

The scripts that load the modules are in os/modules. `services.health.kernel_modules` explains why
one is missing. `release.contents.drivers` locks DKMS packages, and has the modules' part of a cut.
"""
