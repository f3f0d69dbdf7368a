python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    # They sign and resolve with programs from the store.
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={"packages_test.py": {"dependencies": ["3rdparty/debian:data", "os/packages:data"]}},
)
