python_sources()

python_test_utils(name="conftest")

python_tests(
    name="tests",
    sources=["cluster_test.py", "cluster_update_test.py", "unit_history_test.py"],
    batch_compatibility_tag="unit",
)

lab_tests(
    name="labs",
    sources=[
        "cluster_health_test.py",
        "failover_test.py",
        "fleet_state_test.py",
        "identity_test.py",
        "locksmith_test.py",
        "uninterrupted_test.py",
    ],
)
