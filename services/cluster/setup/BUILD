python_sources(sources=["*.py", "!*_test.py", "!testkit.py"])

python_test_utils(name="kit", sources=["testkit.py"])

python_tests(
    name="tests",
    overrides={
        "discovery_test.py": {"dependencies": ["services/etcd/discovery"]},
        ("etcdctl_test.py", "without_quorum_test.py"): {"dependencies": ["os/rootfs:overlay"]},
    },
)
