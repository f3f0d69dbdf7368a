python_sources(sources=["*.py", "!*_test.py"])

python_tests(
    name="tests",
    sources=["*_test.py", "!large_store_test.py"],
    batch_compatibility_tag="unit",
    overrides={
        # The tests run the server as a subprocess, so Pants cannot infer the dependency.
        ("fanout_test.py", "load_test.py", "real_clients_test.py"): {
            "dependencies": ["services/etcd/server"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
        },
    },
)

machine_tests(
    name="large-store",
    sources=["large_store_test.py"],
    builds=[],
    dependencies=["services/etcd/server"],
)
