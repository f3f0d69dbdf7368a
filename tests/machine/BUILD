python_sources()

python_test_utils(name="conftest")

lab_tests(
    name="labs",
    sources=[
        "build_sandbox_test.py",
        "config_check_test.py",
        "config_test.py",
        "health_test.py",
        "in_force_test.py",
        "local_files_test.py",
        "manuals_test.py",
        "migration_test.py",
        "monitoring_test.py",
        "platforms_test.py",
        "problems_test.py",
        "system_test.py",
    ],
)

lab_tests(name="modules", sources=["modules_test.py"], dependencies=["os/metal:changes"])

lab_tests(name="privileged-labs", sources=["privileged_test.py", "sandboxes_test.py"], privileged=True)

machine_tests(
    name="machines",
    sources=[
        "bios_test.py",
        "clouds_test.py",
        "install_test.py",
        "migrated_machine_test.py",
        "restart_test.py",
        "screen_test.py",
        "secure_boot_test.py",
        "small_test.py",
        "start_test.py",
    ],
)

machine_tests(name="start-metal", sources=["start_metal_test.py"], builds=["os/image:metal"])

machine_tests(
    name="interpreted",
    sources=["interpreted_test.py"],
    builds=[
        "os/image:metal-tree-layer",
        "os/interpreted:metal",
        "os/interpreted:metal-development",
        "os/interpreted:metal-tree",
    ],
)

machine_tests(
    name="vagrant",
    sources=["vagrant_test.py"],
    builds=["os/image:strake", "os/image/formats:vagrant"],
)

machine_tests(
    name="metal",
    sources=["metal_test.py"],
    builds=[
        "os/image:strake",
        "os/image:kubernetes-sysext",
        "os/image:metal",
        "os/image:metal-iso",
    ],
)

machine_tests(
    name="metal-inventory",
    sources=["metal_inventory_test.py"],
    builds=["os/image:metal-tree"],
    dependencies=["os/inventory"],
)
