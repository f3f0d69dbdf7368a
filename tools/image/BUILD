python_sources()

python_tests(
    name="tests",
    dependencies=[
        "os/brands/strake:brand",
        "os/image:cockpit",
        "os/image:data",
        "os/packages:packages.toml",
        "os/rootfs:data",
        "release:version",
    ],
    # The test takes zstd from the package store in the user's cache directory.
    overrides={"sparse_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"]}},
)
