python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(name="kit", sources=["testkit*.py"], dependencies=["os/brands/strake:brand"])

python_tests(
    name="tests",
    overrides={
        "scanners_test.py": {
            "tags": ["slow"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME", "STRAKE_MIRROR", "STRAKE_DEBIAN_MIRROR"],
            "timeout": 3600,
        },
    },
)
