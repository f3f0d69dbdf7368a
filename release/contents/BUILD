python_sources(overrides={"slot_files.py": {"dependencies": ["os/packages:lock"]}})

python_tests(name="tests")
