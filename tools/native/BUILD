python_sources(
    sources=["*.py", "!*_test.py", "!test*.py"],
    overrides={"compiler.py": {"dependencies": ["3rdparty/debian:locks"]}},
)

python_test_utils(
    name="kit",
    sources=["testkit*.py"],
)

python_tests(
    name="tests",
    dependencies=["3rdparty/python:locks"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME", *PIP_SETTINGS],
)
