python_sources()

files(name="lists", sources=["*.txt"])

python_tests(
    name="tests",
    dependencies=[":lists", "//:docs", "services:programs", *IMAGE_SERVICES],
    overrides=costly_tests("offered_test.py"),
)
