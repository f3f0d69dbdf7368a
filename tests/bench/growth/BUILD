python_sources()

python_tests(
    name="tests",
    overrides={
        # It runs these as subprocesses, so Pants cannot infer the dependencies.
        "etcd_test.py": {
            "dependencies": ["services/etcd/ctl", "services/etcd/server"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
        },
    },
)
