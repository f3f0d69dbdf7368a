python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    overrides={"debootstrap.py": {"dependencies": ["3rdparty/debian:debootstrap"]}},
)

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    # The tests run gpg and apt from the store, which these variables locate.
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={"packages_test.py": {"dependencies": ["3rdparty/debian:data", "os/packages:data"]}},
)
