python_sources()

python_tests(
    name="tests",
    # The server runs as a process. Upstream etcd comes from the package store.
    dependencies=["os/packages:lock", "services/etcd/server"],
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
)
