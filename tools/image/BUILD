python_sources()

python_tests(
    name="tests",
    dependencies=[
        "os/brands/strake:brand",
        "os/image:cockpit",
        "os/image:data",
        "os/packages:lock",
        "os/packages:packages.toml",
        "os/rootfs:data",
        "release:version",
    ],
    # The test takes mkfs.erofs from the package store in the user's cache directory.
    overrides={"slot_step_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"]}},
)
