python_sources()

python_tests(
    name="tests",
    batch_compatibility_tag="unit",
    overrides={
        "machine_hooks_test.py": {"dependencies": ["./machine_hooks.py"]},
    },
)
