python_sources()

python_tests(
    name="tests",
    sources=["sim_test.py"],
)

# These take minutes. Skip them with `./pants --tag=-slow test ::`.
python_tests(
    name="slow",
    sources=["slow_test.py", "slow_mutation_test.py"],
    tags=["slow"],
    timeout=3600,
)
