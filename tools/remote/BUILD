protobuf_sources(name="protos")

python_sources(
    sources=["*.py", "!*_test.py", "!testkit.py"],
    overrides={"dispatch.py": {"dependencies": ["3rdparty/debian:locks"]}},
)

python_test_utils(name="kit", sources=["testkit.py"])

# gRPC's threads must not be in the process of another test that forks.
python_tests(name="tests", batch_compatibility_tag="remote-execution")
