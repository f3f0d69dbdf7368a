protobuf_sources(name="protos")

python_sources(
    overrides={"dispatch.py": {"dependencies": ["3rdparty/debian:locks"]}},
)

python_tests(name="tests")
