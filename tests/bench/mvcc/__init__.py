"""Time and memory benchmarks for the MVCC store: `python -m tests.bench.mvcc`.

For a given number of keys, the benchmark prints the microseconds per operation, the duration of
whole-store operations, and the memory that the data uses. Short operations are timed in rounds of
1000. Both the median and the best round are shown; the best round is the least affected by other
load. `--original` also loads the same data into Debian's etcd and prints its memory use.

`measurements` takes the measurements, and `__main__` prints them.
"""
