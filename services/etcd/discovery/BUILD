python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(
    name="kit",
    sources=["testkit.py"],
    # The kit runs these programs as subprocesses.
    dependencies=[":discovery", "services/etcd/server"],
)

python_tests(
    name="tests",
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
)
