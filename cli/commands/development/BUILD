python_sources()

python_tests(
    name="tests",
    dependencies=["services:programs"],
    overrides={
        "presubmit_test.py": {
            "dependencies": ["3rdparty/python:files", "tools/lint"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME", *PIP_SETTINGS],
        },
    },
)
