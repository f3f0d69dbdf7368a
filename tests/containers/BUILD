python_sources()

python_test_utils(name="conftest")

python_tests(name="tests", sources=["isolation_test.py"], batch_compatibility_tag="unit")

lab_tests(name="labs", sources=["gear_test.py"])

lab_tests(name="privileged-labs", sources=["gear_push_test.py"], privileged=True)

lab_tests(name="compose", sources=["compose_test.py"], privileged=True, dependencies=["//:docs"])

machine_tests(
    name="compose-model",
    sources=["compose_reader_test.py", "compose_search_test.py"],
    builds=[],
)

machine_tests(
    name="compose-machine",
    sources=["compose_machine_test.py"],
    builds=["os/image:strake"],
)

lab_tests(name="image-signing", sources=["image_signing_test.py"], dependencies=["//:docs"])

machine_tests(
    name="docker",
    sources=["docker_test.py"],
    builds=["os/image:strake", "os/image:docker-sysext"],
)
