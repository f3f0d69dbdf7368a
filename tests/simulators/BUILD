__defaults__({python_tests: dict(skip_mypy=True, batch_compatibility_tag="unit")})

python_sources()
