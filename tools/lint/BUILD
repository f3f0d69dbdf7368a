python_sources(
    overrides={
        "linters.py": {"dependencies": [":eslint", "3rdparty/debian:locks"]},
        "selection.py": {"dependencies": [":exempt"]},
    },
)

resources(name="eslint", sources=["eslint/*"])

resource(name="exempt", source="exempt.txt")

python_tests(name="tests", extra_env_vars=["HOME", "XDG_CACHE_HOME", *PIP_SETTINGS, *NPM_SETTINGS])
