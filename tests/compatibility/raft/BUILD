python_sources()

files(
    name="traces",
    sources=["traces/*.txt"],
)

python_tests(
    name="tests",
    batch_compatibility_tag="conformance",
    dependencies=[":traces"],
    # An optional directory of third-party traces, which are replayed as well.
    extra_env_vars=["STRAKE_RAFT_TRACES"],
)
