"""What the member, the proxies and the discovery service share.

The parts, from top to bottom:

    config              the validated configuration of a member or a proxy
    process             the event loop, signals and the limit of open files
    heap                when free memory is returned to the kernel
    listeners           the sockets of listen URLs
    logs, log_rotation  structured logging
    process_metrics     the Prometheus metrics of the process
    errors              the errors that keep a daemon from starting or serving
"""
