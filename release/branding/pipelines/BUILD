python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(
    name="kit",
    sources=["testkit*.py"],
    overrides={"testkit_runners.py": {"dependencies": [":gitlab-ci-local"]}},
)

resources(name="gitlab-ci-local", sources=["gitlab-ci-local/package*.json"])

python_tests(name="tests")
