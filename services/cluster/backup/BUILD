python_sources(
    # The child process is started by name, so Pants cannot infer it.
    overrides={"scheduler.py": {"dependencies": ["./job.py"]}},
)

python_tests(name="tests")
