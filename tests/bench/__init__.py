"""The benchmarks behind `./strake bench`. Each returns `Row`s, which `table` formats.

- `builds`, `boot`: build times, and the boot time, memory and size of the image.
- `updates`: download size, time and memory of an update.
- `etcd`: the etcd server, compared with upstream etcd.
- `fleet`, `cluster`: fleet on simulated machines and on real ones.
- `features`: a secure cluster, with `discovery` for DNS and `overlay` for the container network.
- `containers`: gear's installs, API and replacements.

`results` stores the figures that the manual quotes.

`mvcc`, `raft` and `transport` are micro-benchmarks of single components of the etcd server.
"""

from tests.harness.measurements import AS_LONG, Display, Row, table

__all__ = ["AS_LONG", "Display", "Row", "table"]
