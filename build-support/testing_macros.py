"""BUILD file macros for the tests that run the image. tests/checks.toml says when each one runs."""

_IMAGE_TARGET = "os/image:strake"
_TREE_TARGET = "os/rootfs:tree"


def machine_tests(name, sources, builds=(_IMAGE_TARGET,), dependencies=()):
    """Define tests that boot virtual machines. `builds` are the build steps that they need."""
    python_tests(  # noqa: F821
        name=name,
        sources=sources,
        tags=["e2e", "disk-image"] if _IMAGE_TARGET in builds else ["e2e"],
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
        ],
        timeout=7200,
    )


def lab_tests(name, sources, privileged=False, dependencies=()):
    """Define tests that run labs. A `privileged` lab does not work in a user namespace.

    A lab needs the disk image, and so the kernel, only if it runs in virtual machines.
    """
    mode = env("STRAKE_LAB", "")  # noqa: F821  `./pants test` sets it.
    in_namespaces = mode == "namespaces" if privileged else mode.endswith("namespaces")
    builds = [_TREE_TARGET] if in_namespaces else [_TREE_TARGET, _IMAGE_TARGET]
    machine_tests(name, sources, builds, dependencies)
