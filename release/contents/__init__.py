"""The files of a release, and the code that makes those that are not images.

The parts, from top to bottom:

    provenance  the SLSA provenance of a build
    delta       generates delta updates between two releases
    drivers     a brand's kernel modules, outside of the build steps that `tools.modules` has
    notes, written_notes
                the changes between two commits, for release notes; the engineers' own text in them
    artifacts   the list of release artifacts, and the build targets that produce them
    slot_files  reads files from a root slot, with the EROFS tools of the pinned image tools tree
    wheel       builds reproducible Python wheels and source distributions, for use without a git
                clone
"""
