python_sources(overrides={"html.py": {"dependencies": [":templates"]}})

resources(name="templates", sources=["templates/*"])

# The tests take the EROFS tools from the package store in the user's cache.
python_tests(name="tests", extra_env_vars=["HOME", "XDG_CACHE_HOME"])
