"""How a program loads its modules, runs its tasks and waits for others."""
