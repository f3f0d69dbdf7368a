python_sources(sources=["__init__.py"])

python_test_utils(
    name="kit",
    sources=["conftest.py", "manual.py", "terminal.py", "tutorial.py"],
    overrides={"manual.py": {"dependencies": ["//:docs"]}},
)

python_tests(
    name="tests",
    sources=[
        "configs_test.py",
        "flags_test.py",
        "sources_test.py",
        "structure_test.py",
        "tutorial_test.py",
    ],
    dependencies=[
        "//:build-tool",
        "//:licence",
        "cli/reference",
        "os/brands/strake:brand",
        "os/image:cmdline.toml",
        "os/inventory",
        "os/kernel:fragments",
        "os/metal:arguments.toml",
        "release:version",
        "services:programs",
    ],
    overrides={
        **costly_tests("sources_test.py"),
        "sources_test.py": {"dependencies": ["//:tree", *IMAGE_SERVICES, "services:programs"]},
    },
)

VARIABLES = [
    "HOME",
    "XDG_CACHE_HOME",
    "STRAKE_ACCEL",
    "STRAKE_EVIDENCE",
    "STRAKE_LAB",
    "STRAKE_VM_TREE",
    "STRAKE_MIRROR",
    "STRAKE_DEBIAN_MIRROR",
]

python_tests(
    name="site",
    sources=["site_test.py"],
    runtime_package_dependencies=["release/manual:site"],
    extra_env_vars=VARIABLES,
)

lab_tests(name="machine", sources=["machine_test.py"])

python_tests(
    name="tutorials",
    sources=["first_release_test.py", "quick_start_test.py"],
    tags=["e2e"],
    batch_compatibility_tag="tutorials",
    dependencies=["//:tree"],
    extra_env_vars=[*VARIABLES, *PIP_SETTINGS],
    timeout=14400,
)
