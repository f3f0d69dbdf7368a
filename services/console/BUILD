python_sources()

files(name="pages", sources=["pages/**"])

python_tests(name="tests")
