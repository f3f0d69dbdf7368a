python_sources(
    # contents.py copies these two files into the wheel.
    overrides={"contents.py": {"dependencies": ["./front.py", "./pool.py"]}},
)

python_tests(
    name="tests",
    overrides={
        **costly_tests("contents_test.py"),
        # This test packages all modules of the programs and imports them.
        "contents_test.py": {
            "dependencies": [
                "//:licence",
                "//:pyproject",
                "3rdparty/python:files",
                "cli",
                "release:version",
                "services:programs",
                "services/cluster/ctl",
                "services/containers/cli",
                "services/containers/rkt",
                "services/etcd/client",
                "services/etcd/ctl",
                "services/etcd/discovery",
                "services/etcd/server",
                "services/etcd/utl",
                "services/fleet/ctl",
                "services/lib/buildkit",
                "services/update/locksmithctl",
                "services/update_server",
                "services/update_server/ctl",
            ],
        },
    },
)
