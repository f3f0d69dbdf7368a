python_sources(
    overrides={"compiler.py": {"dependencies": ["3rdparty/debian:locks"]}},
)

python_tests(
    name="tests",
    dependencies=["3rdparty/python:locks"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME", *PIP_SETTINGS],
)
