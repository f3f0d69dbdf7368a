python_sources(
    overrides={
        "report.py": {"dependencies": [":templates"]},
        "table.py": {"dependencies": ["tests:checks"]},
    },
)

resources(name="templates", sources=["templates/*"])

python_tests(name="tests")
