python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(
    name="kit",
    sources=["testkit*.py"],
    overrides={"testkit.py": {"dependencies": [":azurite"]}},
)

resources(name="azurite", sources=["azurite/package*.json"])

python_tests(
    name="tests",
    overrides={
        "servers_test.py": {
            "tags": ["slow"],
            "extra_env_vars": [
                "HOME",
                "XDG_CACHE_HOME",
                "STRAKE_MIRROR",
                "STRAKE_DEBIAN_MIRROR",
                *NPM_SETTINGS,
                *PIP_SETTINGS,
            ],
            "timeout": 3600,
        },
    },
)
