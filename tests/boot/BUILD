python_sources(sources=["__init__.py", "disks.py"])

python_test_utils(name="test_utils", sources=["conftest.py", "healthy.py", "updates.py"])

python_tests(name="tests", sources=["disks_test.py"])

# qa/qualification/checks.toml says which of these tests `./pants test ::` runs.
MACHINES = dict(
    tags=["e2e"],
    dependencies=[
        "os/brands/strake:brand",
        "os/brands/strake:trust",
        "os/packages:lock",
        "os/vagrant:settings",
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
IMAGE, TREE = "os/image:strake", "os/rootfs:tree"

# A lab needs the disk image, and so the kernel, only if it runs in virtual machines. `./pants test`
# sets the variable.
LAB = env("STRAKE_LAB", "")
LABS = [
    "cluster_health_test.py",
    "cluster_test.py",
    "config_check_test.py",
    "config_test.py",
    "etc_test.py",
    "fleet_state_test.py",
    "gear_push_test.py",
    "gear_test.py",
    "image_signing_test.py",
    "locksmith_test.py",
    "manuals_test.py",
    "modules_test.py",
    "monitoring_test.py",
    "platforms_test.py",
    "privileged_test.py",
    "problems_test.py",
    "reboots_test.py",
    "secure_cluster_test.py",
    "system_test.py",
    "update_settings_test.py",
]

python_tests(
    name="labs",
    sources=LABS,
    runtime_package_dependencies=[TREE] if LAB.endswith("namespaces") else [TREE, IMAGE],
    overrides={
        ("gear_push_test.py", "privileged_test.py"): {
            "runtime_package_dependencies": [TREE] if LAB == "namespaces" else [TREE, IMAGE],
        },
        "image_signing_test.py": {"dependencies": [*MACHINES["dependencies"], "//:docs"]},
    },
    **MACHINES,
)

python_tests(
    name="e2e",
    sources=["*_test.py", "!disks_test.py", *(f"!{file}" for file in LABS)],
    runtime_package_dependencies=[IMAGE],
    overrides={
        "docker_test.py": {"runtime_package_dependencies": [IMAGE, "os/image:docker-sysext"]},
        "vagrant_test.py": {"runtime_package_dependencies": [IMAGE, "os/image/formats:vagrant"]},
        "metal_test.py": {
            "runtime_package_dependencies": [IMAGE, "os/image:kubernetes-sysext", "os/image:metal"],
        },
        "metal_inventory_test.py": {
            "runtime_package_dependencies": ["os/image:metal-tree"],
            "dependencies": ["os/inventory"],
        },
    },
    **MACHINES,
)
