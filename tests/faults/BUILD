python_sources(sources=["*.py", "!*_test.py"])

python_tests(name="tests", batch_compatibility_tag="unit")
