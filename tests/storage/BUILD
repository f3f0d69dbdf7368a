python_sources()

python_test_utils(name="conftest")

machine_tests(name="machines", sources=["layout_test.py", "second_disk_test.py", "state_test.py"])
