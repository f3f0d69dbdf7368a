import base64

import pytest

from services.config.desired import KernelArguments
from services.config.ignition.testkit import desired, errors, read, warnings
from services.lib.disk import addon

CMDLINE = "root=/dev/dm-0 console=tty0 quiet strake.added nosmt"


def arguments(wanted=(), unwanted=()):
    return {"kernelArguments": {"shouldExist": wanted, "shouldNotExist": unwanted}}


def addon_file(source):
    if isinstance(source, bytes):
        source = f"data:;base64,{base64.b64encode(source).decode()}"
    file = {"path": "/boot/loader/addons/my.addon.efi", "contents": {"source": source}}
    return {"storage": {"files": [file]}}


@pytest.mark.parametrize(
    ("tree", "text"),
    [
        (arguments(["a init=/bin/sh"]), "init=/bin/sh cannot be added"),
        (arguments(["dm_mod.create=x"]), "verified boot"),
        (arguments(["strake.flavor=metal"]), "verified boot"),
        (arguments(['a="b']), "without quotes"),
        (arguments(["ä"]), "ASCII"),
        (arguments(["a" * 1001]), "exceed 1000 bytes"),
        (arguments(unwanted=["quiet"]), "quiet cannot be removed"),
        (addon_file(b"text"), "my.addon.efi cannot be used"),
        (addon_file("http://example.org/a"), "must contain an add-on whole"),
        (addon_file(addon.build("rw")), "rw cannot be added"),
    ],
)
def test_errors(tree, text):
    (found,) = errors(read(tree, cmdline=CMDLINE))
    assert text in found


def test_an_argument_can_be_removed_if_it_was_added_or_is_added_again():
    tree = arguments(["console=tty0 rootwait"], ["nosmt", "console=tty0"])
    assert read(tree, cmdline=CMDLINE).findings == ()
    assert desired(tree).kernel.wanted == ("console=tty0", "rootwait")


@pytest.mark.parametrize("word", ["flatcar.autologin", "systemd.unified_cgroup_hierarchy=0"])
def test_an_argument_without_an_effect_is_a_warning(word):
    (found,) = warnings(read(arguments([word])))
    assert f"{word} has no effect" in found


def test_an_addon_is_not_an_ordinary_file():
    state = desired(addon_file(data := addon.build("nosmt")))
    assert (state.kernel, state.files) == (KernelArguments(addons=(("my.addon.efi", data),)), ())
    assert desired(arguments()).kernel is None
