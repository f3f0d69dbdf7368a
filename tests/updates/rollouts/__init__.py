"""Rollouts through the update server.

The parts, from top to bottom:

    rollout                     the scenario: a good release is rolled out, and a bad one is stopped
    deployed                    the update server on plain Debian, as the manual deploys it: a unit,
                                nginx and a container
    simulated, virtual_machine  take thousands of simulated machines, and a real one, through both
    update_server               runs an update server for a scenario, and steers it through its REST
                                API as an operator would
"""
