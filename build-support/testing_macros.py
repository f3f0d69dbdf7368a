"""BUILD file macros for tests. tests/checks.toml says when those that run the image are due."""

_IMAGE_TARGET = "os/image:strake"
_METAL_TARGET = "os/image:metal"
_TREE_TARGET = "os/rootfs:tree"


def machine_tests(name, sources, builds=(_IMAGE_TARGET,), dependencies=(), variables=()):
    """Define tests that boot virtual machines. `builds` are the build steps that they need."""
    python_tests(  # noqa: F821
        name=name,
        sources=sources,
        tags=["e2e", "disk-image"] if {_IMAGE_TARGET, _METAL_TARGET} & {*builds} else ["e2e"],
        runtime_package_dependencies=list(builds),
        dependencies=[
            "os/brands/strake:brand",
            "os/brands/strake:trust",
            "os/packages:lock",
            "os/vagrant:settings",
            *dependencies,
        ],
        extra_env_vars=[
            "HOME",
            "XDG_CACHE_HOME",
            "STRAKE_ACCEL",
            "STRAKE_EVIDENCE",
            "STRAKE_LAB",
            "STRAKE_VM_TREE",
            "STRAKE_MIRROR",
            "STRAKE_DEBIAN_MIRROR",
            *variables,
        ],
        timeout=7200,
    )


def lab_tests(name, sources, privileged=False, dependencies=()):
    """Define tests that run labs. A `privileged` lab does not work in a user namespace.

    A lab needs a disk image only if it runs in virtual machines. If the run names a directory, that
    is the metal flavor's, which needs no compiled kernel.
    """
    mode = env("STRAKE_LAB", "")  # noqa: F821  `./pants test` sets it.
    in_namespaces = mode == "namespaces" if privileged else mode.endswith("namespaces")
    if in_namespaces:
        machine_tests(name, sources, [_TREE_TARGET], dependencies)
        return
    is_metal = env("STRAKE_LAB_FLAVOR", "") == "metal"  # noqa: F821
    image = _METAL_TARGET if is_metal else _IMAGE_TARGET
    machine_tests(name, sources, [_TREE_TARGET, image], dependencies, ["STRAKE_LAB_FLAVOR"])


def costly_tests(*files):
    """Return the `overrides` of `python_tests` for files that take many seconds.

    Each runs in a process of its own, so that a change to a neighbour does not run it again. That
    is not worth it in the change tier, which leaves the costly tests out.
    """
    directory = build_file_dir()  # noqa: F821
    # Of two equal keys Pants drops one, so `./` leaves the bare name for a file's other overrides.
    return {
        f"./{file}": {"batch_compatibility_tag": f"costly {directory}/{file}"} for file in files
    }
