"""Progress displays for long work.

The parts, from top to bottom:

    build_monitor     progress display and logging for a build that uses its own cache directory
    builds            one line for each step of a build, with elapsed and estimated remaining time
    byte_bar          a progress bar for byte counts that appears only after two seconds of work
    container_builds  the live display of a container build on a terminal
    download_bar      the progress display of commands that download Debian packages
"""
