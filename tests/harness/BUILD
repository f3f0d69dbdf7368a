python_sources(
    overrides={
        "python.py": {"dependencies": ["3rdparty/python:locks"]},
        # Tests that import this module also need the locks that it reads.
        "programs.py": {"dependencies": ["3rdparty/debian:locks", "os/packages:lock"]},
    },
)

python_tests(
    name="tests",
    batch_compatibility_tag="unit",
    overrides={"postgres_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"]}},
)
