python_sources()

python_tests(
    name="tests",
    dependencies=[
        "os/brands/strake:brand",
        "os/image:docker",
        "os/image:kubernetes",
        "os/rootfs:overlay",
        "services/installer",
        "services/lib/transport",
        *IMAGE_SERVICES,
    ],
    # It runs gpg and apt from the store, which these variables locate.
    overrides={"packages_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"]}},
)
