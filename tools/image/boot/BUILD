python_sources(overrides={"key_lists.py": {"dependencies": [":microsoft"]}})

resources(name="microsoft", sources=["microsoft/*.pem"])

python_tests(name="tests")
