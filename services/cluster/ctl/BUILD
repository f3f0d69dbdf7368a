python_sources(
    # Command modules are imported by name at run time, so Pants cannot infer them.
    overrides={
        "__main__.py": {
            "dependencies": [
                "./backups.py",
                "./config.py",
                "./discovery.py",
                "./eviction.py",
                "./grants.py",
                "./health.py",
                "./join.py",
                "./members.py",
                "./recovery.py",
                "./restores.py",
                "./rotation.py",
                "./secure.py",
                "./tokens.py",
                "./users.py",
            ],
        },
    },
)

python_tests(name="tests")
