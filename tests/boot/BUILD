python_sources(sources=["__init__.py", "disks.py"])

python_test_utils(name="test_utils")

python_tests(name="tests", sources=["disks_test.py"])

VARIABLES = [
    "HOME",
    "XDG_CACHE_HOME",
    "STRAKE_ACCEL",
    "STRAKE_LAB",
    "STRAKE_VM_TREE",
    "STRAKE_MIRROR",
    "STRAKE_DEBIAN_MIRROR",
]

# These tests boot VMs, which takes minutes without KVM. Each batch decompresses the image once and
# boots its VMs in turn, which usually keeps one CPU busy. Pants starts the batches in any order, so
# none may be much longer than the others: the last one would run alone while the other CPUs idle.
python_tests(
    name="e2e",
    sources=["*_test.py", "!disks_test.py", "!metal_test.py"],
    tags=["e2e"],
    batch_compatibility_tag="boot",
    overrides={
        "update_test.py": {"batch_compatibility_tag": "boot-update"},
        ("install_test.py", "start_test.py", "vagrant_test.py"): {
            "batch_compatibility_tag": "boot-start",
        },
        ("layout_test.py", "slots_test.py", "state_test.py"): {"batch_compatibility_tag": "boot-slots"},
        ("clouds_test.py", "etc_test.py", "screen_test.py", "secure_boot_test.py"): {
            "batch_compatibility_tag": "boot-machines",
        },
        ("cluster_test.py", "fleet_state_test.py", "locksmith_test.py", "secure_cluster_test.py"): {
            "batch_compatibility_tag": "boot-clusters",
        },
    },
    runtime_package_dependencies=[
        "os/image:strake",
        "os/image:docker-sysext",
        "os/image/formats:vagrant",
        "os/rootfs:tree",
    ],
    dependencies=[
        "os/packages:lock",
        "os/brands/strake:brand",
        "os/brands/strake:trust",
        "os/vagrant:settings",
    ],
    extra_env_vars=VARIABLES,
    timeout=3600,
)

# Only this test needs the metal flavor, so the others need not wait for its build.
python_tests(
    name="metal",
    sources=["metal_test.py"],
    tags=["e2e"],
    runtime_package_dependencies=[
        "os/image:strake",
        "os/image:kubernetes-sysext",
        "os/image:metal",
        "os/image:metal-tree",
    ],
    dependencies=["os/packages:lock", "os/inventory"],
    extra_env_vars=VARIABLES,
    timeout=3600,
)
