"""Bring the work tree to a running machine, for `./strake push`.

Each build for a machine leaves a *baseline* in the cache: the sources that the image was made from,
and the list of its files. A push compares the work tree with the baseline of the running image. If
the build would only copy the changed files, they are sent as they are, without Pants. Otherwise a
development image is built and installed. `services.update.push` is the machine's side.

The parts, from top to bottom:

    machine   the three operations: push files, push an image, and return to the channel
    restarts  pure logic: the units that use the changed files
    plan      pure logic: the files to lay over the running image, or why that is not enough
    baseline  what is known of a built image
    imports   the modules that a service imports
    sources   the files of the work tree that go into an image
    blocks    the blocks of a new slot that the machine lacks
    session   calls functions on the machine, over SSH
    facts     what the machine says about itself
    errors    the exceptions
"""
