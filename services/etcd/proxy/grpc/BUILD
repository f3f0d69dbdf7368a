python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

# The kit starts the proxy as a subprocess, so no import reveals the dependency.
python_test_utils(
    name="kit",
    sources=["testkit.py"],
    dependencies=[":grpc"],
)

python_tests(
    name="tests",
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
)
