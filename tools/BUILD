python_sources(sources=["*.py", "!*_test.py", "!testkit*.py"])

python_test_utils(name="browser", sources=["testkit_browser.py"])

python_test_utils(name="npm", sources=["testkit_npm.py"], dependencies=["3rdparty/python:locks"])

# Whoever imports it has the locks that it takes programs from.
python_test_utils(
    name="programs",
    sources=["testkit_programs.py"],
    dependencies=["3rdparty/debian:locks", "os/packages:lock"],
)

python_tests(
    name="tests",
    overrides={
        "brand_test.py": {"dependencies": ["os/brands/strake:brand"]},
        "doctor_test.py": {"dependencies": ["3rdparty/python:locks", "os/packages:lock"]},
        "wheel_licences_test.py": {"dependencies": ["3rdparty/python:locks"]},
    },
)
