"""The faults. Each is a coroutine that takes an `Injection`, and heals what it has broken.

The parts, from top to bottom:

    operations  what an operator does: membership changes, compaction, defragmentation, updates
    storage     slow, hanging, failing and damaged disks, and crashes at chosen system calls
    network     partitions, and delayed and dropped packets
    hosts       kills, power cuts, pauses, restarts and clock jumps
    injection   what the faults work with

A fault raises ScenarioError if the cluster reacts wrongly.
"""
