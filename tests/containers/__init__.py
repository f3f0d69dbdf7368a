"""Containers on a machine.

The parts, from top to bottom:

    application                   runs the shop with PostgreSQL, and counts its confirmed rows
    shop, stock_images            the files of that shop; its images, made from locked Debian
                                  packages
    deployment                    runs the next two scenarios
    gear_application              builds, deploys and moves an application
    host_containers               runs signed images, rkt and systemd-nspawn
    kept_containers               stops, starts, reboots and updates a project
    registry_mock                 a registry that asks for a login
    plain_host                    runs gear from the installed package on ordinary Debian
    compose_probe                 the service with which a lab compares gear and Docker Compose
    isolation                     shows what SELinux denies to containers
    kubernetes, kubernetes_files  make a one-node Kubernetes cluster; its programs and image
"""
