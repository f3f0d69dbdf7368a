"""A cluster for the user: it runs one command, or takes commands from a prompt."""

from tests.clusters import cluster
from tests.harness.scenario.context import Context


def run(context: Context, count: int, config: bytes | None, command: str, *, vm: bool) -> int:
    """Start the cluster, and run `command` on every machine or else show the prompt.

    Returns:
        The command's highest exit status.
    """
    with context.lab(vm=vm) as lab:
        systems = cluster.start(lab, count, config, context.show)
        if command:
            text, status = systems.run(command)
            context.show(text)
            return status
        answer: str | None = cluster.HELP
        try:
            while answer is not None:
                context.show(answer)
                answer = systems.execute(input("cluster> "))
        except EOFError, KeyboardInterrupt:
            context.show("")
        return 0
