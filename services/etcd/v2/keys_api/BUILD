python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(
    name="kit",
    sources=["testkit*.py"],
)

python_tests(
    name="tests",
    # The tests run this server and upstream etcd, which is cached in the user's home directory.
    dependencies=["services/etcd/server"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    timeout=300,
)
