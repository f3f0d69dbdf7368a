python_sources()

python_tests(name="tests", dependencies=["os/brands/strake:brand"])
