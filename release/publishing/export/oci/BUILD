python_sources(sources=["*.py", "!*_test.py", "!testkit*.py", "!conftest.py"])

python_test_utils(name="kit", sources=["testkit*.py", "conftest.py"], skip_mypy=True)

python_tests(
    name="tests",
    # The registry, skopeo and oras come from the package store.
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={
        "architectures_test.py": {
            "dependencies": ["//:build-tool", "os/image/formats:formats.toml"],
        },
        # It runs the manual's recipes for mirrors.
        "registry_test.py": {"dependencies": ["docs"]},
    },
)
