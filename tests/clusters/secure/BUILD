python_sources()

lab_tests(name="labs", sources=["smallest_test.py"])
