python_sources()

python_tests(
    name="tests",
    overrides={
        ("cluster_test.py", "config_test.py", "installer_test.py", "push_test.py"): {
            "dependencies": [
                "//:build-tool",
                "os/brands/strake:brand",
                "os/image:cmdline.toml",
                "os/inventory",
                "os/kernel:fragments",
                "os/metal:arguments.toml",
            ],
        },
        # The private daemon comes from the store.
        "container_test.py": {"extra_env_vars": ["HOME", "XDG_CACHE_HOME"], "timeout": 1200},
        "product_test.py": {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
        },
    },
)
