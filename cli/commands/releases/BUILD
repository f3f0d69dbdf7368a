python_sources()

python_tests(
    name="tests",
    overrides={
        **costly_tests(
            "ci_test.py",
            "qualify_test.py",
            "releases_test.py",
            "repository_test.py",
            "routine_test.py",
            "rules_test.py",
            "sources_test.py",
        ),
        **costly_tests("routine_search_test.py"),
        "audit_test.py": {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
        },
        ("cut_test.py", "promote_test.py", "qualify_test.py"): {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
        },
        "flavors_test.py": {
            "dependencies": [
                "//:build-tool",
                "os/brands/strake:brand",
                "os/image/formats:formats.toml",
                "release:data",
                "release:version",
            ],
        },
        # actionlint and GitLab's schema come from the store.
        "ci_test.py": {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
        },
        "ci_jobs_test.py": {
            "dependencies": [
                "//:build-tool",
                "os/brands/strake:brand",
                "release:data",
                "release:version",
            ],
            "tags": ["slow"],
            "extra_env_vars": [
                "HOME",
                "XDG_CACHE_HOME",
                "STRAKE_MIRROR",
                "STRAKE_DEBIAN_MIRROR",
                *NPM_SETTINGS,
                *PIP_SETTINGS,
            ],
            "timeout": 3600,
        },
        "rules_test.py": {
            "dependencies": ["//:docs", "os/brands/strake:brand", "release:data", "release:version"],
        },
        ("keys_test.py", "routine_search_test.py", "routine_test.py"): {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
        },
        "repository_test.py": {
            "dependencies": [
                "//:build-tool",
                "os/brands/strake:brand",
                "os/image/formats:formats.toml",
                "release:data",
                "release:version",
            ],
        },
        "advise_test.py": {
            "dependencies": [
                "//:build-tool",
                "os/brands/strake:brand",
                "os/image/formats:formats.toml",
            ],
        },
        # gpg and apt come from the store.
        "sources_test.py": {
            "dependencies": ["os/brands/strake:brand", "release:data", "release:version"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
        },
        # Deltas are generated in the sandbox, with tools from the store.
        "deltas_test.py": {
            "dependencies": ["//:build-tool", "os/brands/strake:brand", "os/packages:lock"],
            "extra_env_vars": ["HOME", "XDG_CACHE_HOME"],
        },
        "releases_test.py": {
            "dependencies": [
                "//:build-tool",
                "os/brands/strake:brand",
                "os/brands/strake:trust",
                "os/image/formats:formats.toml",
            ],
        },
    },
)
