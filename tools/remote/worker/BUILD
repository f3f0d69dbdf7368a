python_sources()

# gRPC's threads must not be in the process of another test that forks.
python_tests(name="tests", batch_compatibility_tag="remote-execution")
