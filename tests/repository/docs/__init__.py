"""Tests of the manual: its structure, its site and its examples."""
