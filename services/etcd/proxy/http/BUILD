python_sources()

python_tests(
    name="tests",
    # The tests run the server as a subprocess, and take upstream etcd from the user's cache.
    dependencies=["services/etcd/server"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
    overrides=costly_tests("proxy_test.py"),
)
