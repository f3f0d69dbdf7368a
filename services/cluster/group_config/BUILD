python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    # The validator runs this package by name.
    overrides={"validation_test.py": {"dependencies": ["services/config/group_config"]}},
)
