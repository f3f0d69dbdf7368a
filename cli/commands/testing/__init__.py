"""The commands that run scenarios, benchmarks and fault injection."""
