python_sources()

python_tests(
    name="tests",
    batch_compatibility_tag="unit",
    dependencies=[
        "os/image:carried",
        "os/image:data",
        "os/packages/arm64:lock",
        "os/packages:lock",
        "os/rootfs:data",
    ],
)
