python_sources()

python_tests(
    name="tests",
    overrides={
        "package_settings_test.py": {"dependencies": ["os/brands/strake:brand"]},
        "wheel_licences_test.py": {"dependencies": ["3rdparty/python:locks"]},
    },
)
