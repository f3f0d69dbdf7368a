import os

import pytest

from services.health import sysctls

KERNEL = {
    "vm/swappiness": "16",
    "kernel/printk": "4\t4\t1\t7",
    "net/ipv4/conf/en.7/forwarding": "1",
    "net/ipv4/ip_local_reserved_ports": "80-82,90",
    "net/ipv6/conf/en0/stable_secret": "2001:0db8:0000:0000:0000:0000:0000:0005",
    "net/ipv4/tcp_fastopen_key": "0000-1111",
}


def write(root, path, text=""):
    (root / path).parent.mkdir(parents=True, exist_ok=True)
    (root / path).write_text(text)


@pytest.fixture
def root(tmp_path):
    for name, value in KERNEL.items():
        write(tmp_path, f"proc/sys/{name}", f"{value}\n")
    write(tmp_path, "usr/lib/os-release")
    os.utime(tmp_path / "usr/lib/os-release", (1, 1))
    write(tmp_path, "usr/lib/sysctl.d/10-strake.conf", "vm.absent = 1\n")
    return tmp_path


@pytest.mark.parametrize(
    ("text", "reason"),
    [
        ("\ufeff# a = b\r\nvm.swappiness = 0x10\r\nkernel.printk=4 4", ""),
        ("vm.swappiness = 1\nvm/swappiness = 020", ""),
        ("net.ipv4.conf.en/7.forwarding=1\nnet.ipv4.ip_local_reserved_ports=90,80,81,82", ""),
        ("-vm.typo=1\nnet.ipv4.conf.*.a=1\nnet.ipv4.conf.podman0.forwarding=1", ""),
        ("net.ipv6.conf.en0.stable_secret = 2001:db8::5", ""),
        ("net.ipv6.conf.en0.stable_secret = 2001:db8::6", "the kernel has another value"),
        ("vm.swappiness = 10", "the kernel has 16"),
        ("net.ipv4.tcp_fastopen_key = 2222-3333", "the kernel has another value"),
        ("net.netfilter.nf_conntrack_max = 9", "the kernel has no such setting"),
    ],
)
def test_a_setting_is_compared_with_the_kernel(root, text, reason):
    write(root, "etc/sysctl.d/90-own.conf", text)
    assert sysctls.is_needed(root) == bool(reason)
    assert [found.message.rpartition(": ")[2] for found in sysctls.collect(root)] == (
        [reason] if reason else []
    )


def test_a_setting_may_wait_for_its_module_unless_nothing_loads_that(root):
    write(root, "usr/lib/modules/6.12/modules.dep")
    text = "net.netfilter.nf_conntrack_max=9\nnet.bridge.bridge-nf-call-iptables=1\n"
    write(root, "etc/sysctl.d/90-own.conf", text)
    (problem,) = sysctls.collect(root)
    assert "br_netfilter is not loaded" in problem.message
    write(root, "sys/module/nf_conntrack/initstate")
    assert len(sysctls.collect(root)) == 2
