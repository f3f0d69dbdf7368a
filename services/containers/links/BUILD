python_sources(
    sources=["*.py", "!*_test.py"],
    overrides={"runtime.py": {"dependencies": [":hook"]}},
)

resource(name="hook", source="hook.sh")

python_tests(name="tests")
