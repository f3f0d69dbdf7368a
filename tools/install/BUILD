python_sources()

python_tests(name="tests", dependencies=["os/packages:install"])
