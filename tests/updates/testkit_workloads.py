"""Shell code for the tests of workloads."""

SHELL_IMAGE = r"""
programs="/usr/bin/sh /usr/bin/sleep"
libraries=$(ldd $programs | grep -o '/lib[^ ]*' | sort -u)
tar -ch $programs /bin/sh $libraries | podman import --quiet --change ENV=PATH=/usr/bin - shell
"""
"""A script that makes the image localhost/shell."""
SLOW_STOP = (
    'sleep 9000 & helper=$!; trap "sleep 3 && kill -0 $helper && echo saved >>/data/log; exit"'
    " TERM; while :; do sleep 1; done"
)
"""A container's main process, whose shutdown work is lost if its helper gets SIGTERM too."""
