"""The programs on a machine that deal with SELinux. The policy is in os/selinux.

__main__   `strakectl denials`
audit      the parser of the kernel's denial messages
advice     why the policy denied something, and what the owner can do
unlabel    removes the labels from containers after a rollback to a release without SELinux
"""
