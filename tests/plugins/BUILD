python_sources()

python_tests(
    name="tests",
    batch_compatibility_tag="unit",
    overrides={
        **costly_tests("time_limit_test.py"),
        "machine_hooks_test.py": {"dependencies": ["./machine_hooks.py"]},
    },
)
