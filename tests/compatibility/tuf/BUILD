python_sources(sources=["*.py", "!*_test.py", "!conftest.py", "!simulated.py"])

python_test_utils(name="kit", sources=["conftest.py", "simulated.py"])

python_tests(name="tests", batch_compatibility_tag="conformance")
