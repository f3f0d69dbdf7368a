"""One machine: booting, provisioning, installing and its health.

The parts, from top to bottom:

    arm64        the image for arm64, on emulated machines
    secure_boot  Secure Boot on firmware as it is shipped, and in setup mode
"""
