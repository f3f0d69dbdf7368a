python_sources(sources=["*.py", "!*_test.py", "!conftest.py", "!testkit_*.py"])

python_test_utils(name="conftest", sources=["conftest.py", "testkit_*.py"])

python_tests(
    name="tests",
    sources=["power_cuts_test.py", "previous_test.py", "upgrade_test.py"],
    batch_compatibility_tag="unit",
)

lab_tests(
    name="labs",
    sources=["etc_test.py", "package_files_test.py", "reboots_test.py", "update_settings_test.py"],
)

machine_tests(
    name="machines",
    sources=["slots_test.py", "update_pin_test.py", "update_power_cuts_test.py", "update_test.py"],
)

lab_tests(name="workloads-lab", sources=["workloads_lab_test.py"], privileged=True)

machine_tests(name="workloads", sources=["workloads_test.py"], builds=["os/image:strake"])
