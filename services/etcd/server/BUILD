python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(
    name="kit",
    sources=["testkit.py"],
)

files(
    name="flags",
    sources=["flags.md"],
)

python_tests(
    name="tests",
    dependencies=[":flags"],
    # It starts the server and etcdutl as programs, which nothing imports.
    overrides={
        "serve_test.py": {
            "dependencies": [":flags", ":server", "services/etcd/utl"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
            "timeout": 900,
        },
        "certificates_test.py": {"dependencies": [":server"], "timeout": 300},
        "discovery_url_test.py": {
            "dependencies": [":server"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
            "timeout": 300,
        },
        "disk_test.py": {
            "dependencies": [":server"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
            "timeout": 600,
        },
        # Strace and upstream etcd come from the store.
        "http_access_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"]},
        "malformed_test.py": {
            "dependencies": [":server"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
        },
        "joining_test.py": {"dependencies": [":server"], "timeout": 300},
        "metrics_test.py": {
            "dependencies": [":server"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
            "timeout": 300,
        },
        "quorum_test.py": {
            "dependencies": [":server"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
        },
        "foreign_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"], "timeout": 900},
    },
)
