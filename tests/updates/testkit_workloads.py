"""Shell code for the tests of workloads."""

SLOW_STOP = (
    'sleep 9000 & helper=$!; trap "sleep 3 && kill -0 $helper && echo saved >>/data/log; exit"'
    " TERM; while :; do sleep 1; done"
)
"""A container's main process, whose shutdown work is lost if its helper gets SIGTERM too."""
