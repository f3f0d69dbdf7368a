python_sources()

# The tests take ostree and the EROFS tools from the package store.
python_tests(
    name="tests",
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides=costly_tests("export_test.py"),
)
