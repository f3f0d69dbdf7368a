"""End-to-end tests of release artifacts.

- `formats_test` opens the targets of os/image/formats with each format's own tools, and boots them.
- `formats_again_test` rebuilds each format and checks that the result is bit-identical.
- `brand_test` creates, builds and boots a new brand.
- `install_test` checks what the scripts of real packages make of a brand's overlay.
- `cut_test` and `cut_all_formats_test` cut a new brand's release, with the steps in `new_brand`.

If Pants does not build the formats as a dependency, set `STRAKE_FORMATS_DIR` to a directory with
one subdirectory per format.

The parts, from top to bottom:

    hotfix     the scenario that takes a vulnerability from a feed to a fixed machine
    new_brand  creates and cuts a brand, with the commands of the first-release tutorial and nothing
               faked
    builds     scenarios that test the source tree by building from it
"""
