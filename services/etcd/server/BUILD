python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(
    name="kit",
    sources=["testkit*.py"],
)

files(
    name="flags",
    sources=["flags.md"],
)

# Most tests run the server as a subprocess, so no import reveals the dependency. strace and
# upstream etcd are taken from the cache in the user's home directory.
python_tests(
    name="tests",
    dependencies=[":server"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides={
        **costly_tests(
            "disk_test.py",
            "etcdctl_compat_test.py",
            "quorum_test.py",
            "returning_test.py",
            "serve_test.py",
        ),
        "help_test.py": {"dependencies": [":flags"]},
        "serve_test.py": {"dependencies": [":server", "services/etcd/utl"], "timeout": 900},
        "disk_test.py": {"timeout": 600},
        ("joining_test.py", "metrics_test.py", "strict_auth_test.py"): {"timeout": 300},
        "etcdctl_compat_test.py": {"timeout": 900},
    },
)
