python_sources(
    sources=["*.py", "!*_test.py", "!testkit*.py"],
    # Commands are imported lazily by name, so Pants cannot infer them.
    overrides={"app.py": {"dependencies": ["services/etcd/ctl/v2/commands"]}},
)

python_test_utils(name="kit", sources=["testkit*.py"], dependencies=["services/etcd/ctl"])

python_tests(name="tests", extra_env_vars=["HOME", "XDG_CACHE_HOME"])
