python_sources()

python_tests(name="tests", batch_compatibility_tag="unit")
