"""Export a release repository as an OCI artifact, to a registry or a directory.

The parts, from top to bottom:

    to_registry, to_directory  the two destinations
    run                        the steps of an export. Blobs go first and the tag last, so readers
                               never see half of it
    contents                   which files of the repository go into the export
    filters                    what is left out of each channel
    tags                       the tags that keep a registry from collecting an export's manifests

`services.lib.oci.artifact` defines the format, and `services.lib.trust` reads it.
"""

from release.publishing.export.oci.contents import ExportError, Selection
from release.publishing.export.oci.filters import Filter, installation_kinds
from release.publishing.export.oci.run import Destination, Summary, export
from release.publishing.export.oci.to_directory import DirectoryDestination
from release.publishing.export.oci.to_registry import RegistryDestination

__all__ = [
    "Destination",
    "DirectoryDestination",
    "ExportError",
    "Filter",
    "RegistryDestination",
    "Selection",
    "Summary",
    "export",
    "installation_kinds",
]
