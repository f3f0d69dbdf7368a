python_sources(sources=["__init__.py"])

python_test_utils(name="test_utils", sources=["conftest.py", "new_brand.py"])

FORMATS = [
    f"os/image/formats:{name}"
    for name in (
        "azure",
        "certificate",
        "gz",
        "ec2",
        "gce",
        "iso",
        "ova",
        "pxe",
        "qcow2",
        "vagrant",
        "vmdk",
    )
]

# These tests boot VMs, which takes several minutes without KVM.
python_tests(
    name="e2e",
    sources=["formats_test.py"],
    tags=["e2e"],
    batch_compatibility_tag="formats",
    runtime_package_dependencies=FORMATS,
    dependencies=["os/packages:lock", "os/image/formats:data"],
    extra_env_vars=[
        "HOME",
        "XDG_CACHE_HOME",
        "STRAKE_ACCEL",
        "STRAKE_EVIDENCE",
        "STRAKE_VM_TREE",
        "STRAKE_MIRROR",
        "STRAKE_DEBIAN_MIRROR",
    ],
    timeout=3600,
)

# Rebuilds every format to check reproducibility. It takes minutes and needs no VMs.
python_tests(
    name="again",
    sources=["formats_again_test.py"],
    tags=["e2e"],
    runtime_package_dependencies=[
        *FORMATS,
        "os/image/formats:initrd",
        "os/image/formats:live",
        "os/image:bios",
        "os/image:strake",
        "os/image:uki",
    ],
    dependencies=[
        "os/brands/strake:brand",
        "os/image/formats:data",
        "os/packages:lock",
        "release:version",
    ],
    extra_env_vars=["HOME", "XDG_CACHE_HOME", "STRAKE_MIRROR", "STRAKE_DEBIAN_MIRROR"],
    timeout=1800,
)

SHARED_BY_BRANDS = [
    "os/image:base",
    "os/image:bios",
    "os/kernel:kernel",
    "os/rootfs:compiled",
    "os/rootfs:payload",
]

# Builds a new brand and boots it.
python_tests(
    name="brand",
    sources=["brand_test.py"],
    tags=["e2e"],
    runtime_package_dependencies=SHARED_BY_BRANDS,
    dependencies=[
        "os/image:data",
        "os/packages:lock",
        "os/rootfs:data",
        "os/selinux:policy",
        "release:version",
        *IMAGE_SERVICES,  # The scan allows the names of their packages.
    ],
    extra_env_vars=[
        "HOME",
        "XDG_CACHE_HOME",
        "STRAKE_ACCEL",
        "STRAKE_EVIDENCE",
        "STRAKE_VM_TREE",
        "STRAKE_MIRROR",
        "STRAKE_DEBIAN_MIRROR",
    ],
    timeout=1800,
)

# Has dpkg install real packages, which it downloads.
python_tests(
    name="install",
    sources=["install_test.py"],
    tags=["slow"],
    dependencies=["os/metal:changes", "os/packages:data", "os/packages:install", "os/rootfs:data"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME", "STRAKE_MIRROR", "STRAKE_DEBIAN_MIRROR"],
    timeout=1800,
)

# Cuts a new brand in a copy of the source tree. The steps that all brands share are built first,
# so that the copy finds them in the cache.
python_tests(
    name="cut",
    sources=["cut_test.py", "cut_all_formats_test.py"],
    tags=["e2e"],
    runtime_package_dependencies=SHARED_BY_BRANDS,
    dependencies=["//:tree"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME", "STRAKE_MIRROR", "STRAKE_DEBIAN_MIRROR", *PIP_SETTINGS],
    timeout=3600,
)

python_tests(
    name="downloads",
    sources=["downloads_test.py"],
    tags=["e2e"],
    runtime_package_dependencies=[
        "os/image:cockpit-sysext",
        "os/image:development",
        "os/image:metal-development",
        *(
            f"os/image:metal-{name}"
            for name in (
                *("azure", "certificate", "ec2", "gce", "gz", "iso"),
                *("ova", "papers", "pxe", "qcow2", "vagrant", "vmdk"),
            )
        ),
        "os/image:toolbox",
        "release/sbom:papers",
        "release/sbom:parts-sbom",
    ],
)

python_tests(
    name="arm64",
    sources=["arm64_test.py"],
    tags=["e2e"],
    runtime_package_dependencies=[
        f"os/image:arm64-{name}"
        for name in (
            *("cockpit", "docker", "kubernetes", "toolbox"),
            *("development", "ec2", "iso", "qcow2"),
            *("parts-sbom", "sbom", "tree"),
        )
    ],
)

python_tests(
    name="debsecan",
    sources=["debsecan_test.py"],
    tags=["slow"],
    dependencies=["3rdparty/debian:locks"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME", "STRAKE_MIRROR", "STRAKE_DEBIAN_MIRROR"],
)

python_tests(
    name="rules-search",
    sources=["rules_search_test.py"],
    tags=["slow"],
    dependencies=["os/brands/strake:brand", "release:data", "release:version"],
    timeout=3600,
)
