python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="kit", sources=["testkit.py"], dependencies=["os/brands/strake:brand"])

python_tests(name="tests", dependencies=["os/modules:overlay", "release:version"])
