"""Scenarios that test the source tree by building from it.

`container_build` compares our BuildKit client with buildx. `product_images` cuts and updates the
product of `product_sources`. `modules` builds and boots a brand with the kernel modules of
`module_sources`. `remote` builds on a worker that is killed. `vendor_brands` prepares a copy of
the tree for the example brand.
"""
