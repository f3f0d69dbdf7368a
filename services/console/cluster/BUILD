python_sources(sources=["*.py", "!*_test.py"])

python_tests(
    name="tests",
    dependencies=["./__main__.py"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
)
