"""Scenarios that test the source tree by building from it.

The parts, from top to bottom:

    container_build                  compares our BuildKit client with buildx
    appliance, appliance_sources     install, update and reproduce an appliance; its files
    product_images, product_sources  cut and update a product that carries an image; its files
    push                             pushes a product's changes to a running machine
    next_debian                      updates a used machine to Debian testing, and rolls it back
    modules, module_sources          build and boot a brand with kernel modules; its files
    remote                           builds on a worker that is killed
    vendor_brands                    prepares a copy of the tree for the example brand
    vendor_environment               the environment in which a scenario runs the commands of a
                                     vendor that it has made up
"""
