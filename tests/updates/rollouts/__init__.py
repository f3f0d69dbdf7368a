"""Rollouts through the update server.

`rollout` is the scenario, and `update_server` runs the server. `simulated` takes thousands of
simulated machines through a good and a bad release, and `virtual_machine` a real one.
"""
