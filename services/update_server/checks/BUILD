python_sources(sources=["*.py", "!*_test.py"])

python_tests(
    name="tests",
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides=costly_tests("transaction_test.py"),
)
