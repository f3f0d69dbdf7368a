python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    dependencies=["os/brands/strake:brand", "release:data", "release:version"],
    # The tests run gpg and apt from the store, which these variables locate.
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides=costly_tests("bump_test.py"),
)
