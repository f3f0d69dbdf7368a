python_sources(
    overrides={
        "conda.py": {"dependencies": ["3rdparty/python:locks"]},
        "npm.py": {"dependencies": ["3rdparty/conda:locks"]},
    },
)

python_tests(
    name="tests",
    overrides={
        "doctor_test.py": {"dependencies": ["3rdparty/python:locks", "os/packages:lock"]},
    },
)
