python_sources()

lab_tests(name="labs", sources=["smallest_test.py"])

lab_tests(name="closed", sources=["closed_test.py"])
