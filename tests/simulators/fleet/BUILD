python_sources()

python_tests(
    name="tests",
    overrides={
        **costly_tests("maintenance_test.py"),
        "deep_search_test.py": {"timeout": 1800},
    },
)
