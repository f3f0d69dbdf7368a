python_sources(sources=["__init__.py"])

python_test_utils(
    name="kit",
    sources=["conftest.py", "manual.py", "terminal.py", "tutorial.py"],
    overrides={"manual.py": {"dependencies": ["//:docs"]}},
)

DOCUMENTED = [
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
]

python_tests(
    name="tests",
    sources=["configs_test.py", "flags_test.py", "structure_test.py", "tutorial_test.py"],
    batch_compatibility_tag="docs",
    dependencies=DOCUMENTED,
)

# This depends on the whole tree, so it shares its batch with no other test.
python_tests(
    name="sources",
    sources=["sources_test.py"],
    batch_compatibility_tag="sources",
    dependencies=[*DOCUMENTED, "//:tree", *IMAGE_SERVICES],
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
