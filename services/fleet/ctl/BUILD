python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    # Command modules are imported by name at run time, so Pants cannot infer them.
    overrides={
        "__main__.py": {
            "dependencies": [
                "./backups.py",
                "./config.py",
                "./containers.py",
                "./discovery.py",
                "./draining.py",
                "./eviction.py",
                "./grants.py",
                "./health.py",
                "./help.py",
                "./inspection.py",
                "./join.py",
                "./lifecycle.py",
                "./lists.py",
                "./maintenance.py",
                "./members.py",
                "./metadata.py",
                "./recovery.py",
                "./remote.py",
                "./rolling_restart.py",
                "./rotation.py",
                "./secure.py",
                "./tokens.py",
                "./users.py",
            ],
        },
    },
)

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(name="tests")
