"""Conversion of the raw disk image to formats for clouds, hypervisors and diskless boot.

The parts, from top to bottom:

    step                    the build step that produces one format: it passes a `Job` to the
                            format's writer
    disks                   writers of disk images, the OVA and the Vagrant box
    initrd_step, live_step  the steps that build the initrd for PXE, and the signed UKI of the ISO
    diskless                writers of the PXE files, the ISO and the EC2 registration script
    certificate             writer of the Secure Boot certificate, for firmware and clouds
    ovf, archives           OVF descriptors and tar archives
    qcow2, vmdk, vhd, gz    encoders that read the raw disk directly
    job                     the inputs of a format writer: the disk image, template variables and
                            output paths
    blocks                  sparse reading of a raw disk, and parallel compression
    table                   parser for the list of image formats, `os/image/formats/formats.toml`
    errors                  the exception

`tools.image.boot` writes initramfs archives, and finds the libraries that their programs need.

The output is reproducible: it does not depend on the number of CPUs, on holes in the input file or
on the time. Identifiers are derived from the release and are never random. Zero blocks are skipped.

qemu-img is not used for writing, because it puts timestamps and random numbers into VMDK and VHD
files and orders compressed clusters by thread timing. The tests read every result back with
qemu-img or the format's own tool.
"""
