python_sources(
    # Features are imported by name at run time.
    overrides={
        "features.py": {
            "dependencies": [
                "services/fleet/cluster/backup/feature.py",
                "services/fleet/cluster/ca/feature.py",
                "services/fleet/cluster/dns/feature.py",
                "services/fleet/cluster/flannel/feature.py",
                "services/fleet/cluster/group_config/feature.py",
                "services/fleet/cluster/group_config/machine/feature.py",
                "services/fleet/cluster/health/feature.py",
                "services/fleet/cluster/secure/feature.py",
                "services/fleet/cluster/setup/feature.py",
            ],
        },
    },
)

python_tests(name="tests")
