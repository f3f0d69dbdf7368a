python_sources()

test_suites(
    name="on-machines",
    directories=[
        "services/cluster",
        "services/config",
        "services/containers",
        "services/etcmerge",
        "services/fleet",
        "services/lib",
        "services/selinux",
        "services/update",
        "tests/simulators/fleet",
    ],
)

test_suites(
    name="io",
    directories=["services/config/sources", "services/containers/daemon", "services/lib"],
)

test_suites(name="all-tests", directories=["cli", "release", "services", "tests", "tools"])

python_tests(
    name="tests",
    batch_compatibility_tag="unit",
    overrides={
        # Nearly every change runs these again.
        (
            "idioms_test.py",
            "imports_test.py",
            "package_maps_test.py",
            "python_versions_test.py",
            "tiers_test.py",
        ): {
            "batch_compatibility_tag": "whole tree",
        },
        ("imports_test.py", "package_maps_test.py"): {"dependencies": ["//:python-files"]},
        "python_versions_test.py": {"dependencies": ["//:python-files", "//:ruff-settings"]},
        "idioms_test.py": {"dependencies": ["//:python-files"]},
        ("cpython_test.py", "debian_downloads_test.py", "unpack_wheels_test.py"): {
            "dependencies": ["build-support:files", "tools/debian/aptsources.py"],
        },
        "keep_bytecode_test.py": {"dependencies": ["build-support:files"]},
        "setup_test.py": {
            "dependencies": ["//:build-tool", "//:strake", "build-support:files"],
        },
        "image_python_test.py": {"dependencies": [":on-machines"]},
        "image_python_io_test.py": {"dependencies": [":io"]},
        ("image_python_test.py", "image_python_io_test.py"): {
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME", *PIP_SETTINGS],
            "batch_compatibility_tag": "image's Python",
            "timeout": 2400,
        },
        "shadowing_test.py": {
            "dependencies": ["3rdparty/python:default", "3rdparty/python:locks"],
        },
        "tiers_test.py": {"dependencies": [":all-tests", "//:docs", "//:tree"]},
    },
)
