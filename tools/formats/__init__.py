"""Conversion of the raw disk image to formats for clouds, hypervisors and diskless boot.

`os/image/formats/formats.toml` lists the formats, and `table` parses it. `step` is the build step
that produces one format: it passes a `job.Job` to the format's writer. `initrd_step` builds the
initrd for PXE, and `live_step` the signed UKI of the ISO.

    disks                    writers of disk images, the OVA and the Vagrant box
    diskless                 writers of the PXE files, the ISO and the EC2 registration script
    certificate              writer of the Secure Boot certificate, for firmware and clouds
    qcow2, vmdk, vhd, gz     encoders that read the raw disk directly
    ovf, archives, cpio      OVF descriptors, tar archives and initramfs archives
    blocks                   sparse reading of a raw disk, and parallel compression
    closure                  the libraries that the programs in the initrd need
    errors                   the exception

The output is reproducible: it does not depend on the number of CPUs, on holes in the input file or
on the time. Identifiers are derived from the release and are never random. Zero blocks are skipped.

qemu-img is not used for writing, because it puts timestamps and random numbers into VMDK and VHD
files and orders compressed clusters by thread timing. The tests read every result back with
qemu-img or the format's own tool.
"""
