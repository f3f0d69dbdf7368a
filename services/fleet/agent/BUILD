python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    # Features are imported by name at run time, so Pants cannot infer them.
    overrides={
        "features.py": {
            "dependencies": [
                "services/fleet/authority/feature.py",
                "services/fleet/closing/feature.py",
                "services/fleet/config/feature.py",
                "services/fleet/config/machine/feature.py",
                "services/fleet/dns/feature.py",
                "services/fleet/flannel/feature.py",
            ],
        },
    },
)

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(name="tests")
