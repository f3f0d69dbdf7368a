python_sources(sources=["*.py", "!*_test.py"])

python_tests(name="tests")
