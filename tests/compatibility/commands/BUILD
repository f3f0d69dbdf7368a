python_sources()

file(name="list", source="6c12f56.txt")

python_tests(
    name="tests",
    dependencies=[":list", "//:docs", "services:programs", *IMAGE_SERVICES],
    overrides=costly_tests("offered_test.py"),
)
