python_sources(
    sources=["*.py", "!*_test.py", "!testkit*.py"],
    # Commands and output formats are imported lazily by name, so Pants cannot infer them.
    overrides={
        "app.py": {
            "dependencies": [
                "services/etcd/ctl/commands",
                "services/etcd/ctl/output",
                "services/etcd/utl",
            ],
        },
    },
)

python_test_utils(name="kit", sources=["testkit*.py"])

python_tests(
    name="tests",
    sources=["*_test.py", "!differential_test.py"],
    dependencies=[":ctl"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides=costly_tests("live_test.py"),
)

# Runs about 500 commands for each pairing of etcdctl and server (ours and upstream's).
python_tests(
    name="differential",
    sources=["differential_test.py"],
    dependencies=[":ctl", "services/etcd/utl"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    timeout=1800,
)
