python_sources(sources=["*.py", "!*_test.py", "!testkit_model.py"])

python_test_utils(
    name="kit",
    sources=["testkit_model.py"],
)

python_tests(
    name="tests",
    # One of them asks upstream etcd, which comes from the store.
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
)
