"""Hermetic execution of programs in Linux namespaces.

`Sandbox` describes a program's environment: a read-only tools tree as `/`, bind mounts, fixed
environment variables, hostname and user, and no network by default. It requires root or
unprivileged user namespaces, and never falls back to running on the host.

The parts, from top to bottom:

    step          the driver that runs one build step in a sandbox
    _sandbox      the configuration of a sandbox, and the command line that runs a program in it
    enter         the launcher script that creates the namespaces and mounts
    guest         the API for a step's program inside the sandbox
    hints         the advice for a host that denies user namespaces
    output_cache  keeps the outputs of a slow step in the store, under a narrower key than that of
                  Pants
"""

from tools.sandbox._sandbox import Bind, Network, Sandbox, SandboxError

__all__ = ["Bind", "Network", "Sandbox", "SandboxError"]
