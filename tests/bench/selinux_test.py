"""Tests of the comparison of boots with and without SELinux."""

import pytest

from tests.bench.selinux import Sample, compare


def test_costs_are_positive_if_selinux_is_slower_and_larger():
    on = Sample.parse("20400000\n409600\n9000000000\n1010000000\n1000000000\n")
    off = Sample(boot_s=20, available_mib=401.5, container_ms=1000)
    assert [row.value for row in compare([(on, off)])] == pytest.approx([1.5, 2, 10])
    assert [row.target_met for row in compare([(on, off)])] == [True, True, None]
