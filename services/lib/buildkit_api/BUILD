protobuf_sources(name="protos")

python_sources()

python_tests(name="tests")
