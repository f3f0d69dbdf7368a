"""Tests of the remote cache and of remote execution, against servers on this host."""
