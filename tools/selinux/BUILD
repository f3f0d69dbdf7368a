python_sources()

python_tests(
    name="tests",
    dependencies=["os/packages:lock", "os/rootfs:data", "os/selinux:policy"],
    # The tests take secilc and mkfs.erofs from the package store in the user's cache directory.
    extra_env_vars=["HOME", "XDG_CACHE_HOME"],
)
