"""Tooling that builds, checks and runs images on a developer's host.

The parts, from top to bottom:

    reproduce               checks that builds are reproducible
    lint                    lints shell scripts and JavaScript, for `./pants lint`:
                            `python -m tools.lint FILE...`
    push                    brings the work tree to a running machine
    formats                 the steps that convert the disk image for clouds and hypervisors
    buildsystem             drives Pants for the command line
    install                 installs a brand's packages with dpkg, and turns the result into a layer
    containerfile           hermetic builds of Containerfiles, behind the `container_image` target
    modules                 a brand's own kernel modules, for the metal flavor on x86-64
    kernel, image           the steps that build the kernel and the disk image
    native                  compiles Python modules with mypyc
    vm, lab                 run images, alone or as a cluster
    buildkit                a private BuildKit daemon, for hosts that have none, and the syntax of
                            `docker buildx`
    remote                  remote execution of build steps over the Remote Execution API (REAPI),
                            version 2
    sandbox                 runs hermetic build steps in Linux namespaces
    brand                   a brand's settings
    module_settings, package_settings
                            a brand's settings for its kernel modules, and for its packages
    install_lock            the IDs of the accounts that a brand's packages create
    optional_parts          what a brand can leave out of the base
    pylock, wheel_licences  Python lock files, and the licences of locked wheels
    elf                     checks of an image's ELF files
    debian                  resolves, locks, downloads and unpacks Debian packages
    workspace               the paths of the repository and the cache
    selinux                 builds the SELinux policy in os/selinux, and labels file system images

From outside `tools`, these parts import only `services.lib`, which has the helpers for errors,
files and subprocesses.
"""
