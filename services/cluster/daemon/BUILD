python_sources(
    # Features are imported by name at run time.
    overrides={
        "features.py": {
            "dependencies": [
                "services/cluster/backup/feature.py",
                "services/cluster/ca/feature.py",
                "services/cluster/dns/feature.py",
                "services/cluster/flannel/feature.py",
                "services/cluster/group_config/feature.py",
                "services/cluster/group_config/machine/feature.py",
                "services/cluster/health/feature.py",
                "services/cluster/secure/feature.py",
                "services/cluster/setup/feature.py",
            ],
        },
    },
)

python_tests(name="tests")
