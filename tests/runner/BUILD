python_sources(overrides={"table.py": {"dependencies": ["tests:checks"]}})

python_tests(name="tests", batch_compatibility_tag="unit")
