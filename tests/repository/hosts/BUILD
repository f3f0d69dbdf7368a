python_sources(sources=["*.py", "!*_test.py", "!testkit_*.py"])

python_test_utils(name="kit", sources=["testkit_*.py"])

python_tests(
    name="tests",
    tags=["e2e"],
    batch_compatibility_tag="hosts",
    dependencies=["//:tree"],
    extra_env_vars=[
        "HOME",
        "XDG_CACHE_HOME",
        "STRAKE_MIRROR",
        "STRAKE_DEBIAN_MIRROR",
        "NPM_CONFIG_REGISTRY",
        *PIP_SETTINGS,
    ],
    timeout=7200,
)
