"""The release engineer's jobs, each from its first step to its last."""
