python_sources(overrides={("conda.py", "npm.py"): {"dependencies": ["3rdparty/python:locks"]}})

python_tests(
    name="tests",
    overrides={
        "doctor_test.py": {"dependencies": ["3rdparty/python:locks", "os/packages:lock"]},
    },
)
