import json
import shutil
import subprocess
from pathlib import Path

import pytest
from click.testing import CliRunner

from cli.commands.system import image_inventory
from cli.commands.system.config import config
from services.lib.disk import addon
from tools.workspace import repo_root

BUTANE = """variant: strake
version: 1.0.0
storage:
  files:
    - path: /opt/a
      contents: {local: a.txt}
"""


@pytest.fixture
def folder(tmp_path):
    (tmp_path / "node.bu").write_text(BUTANE)
    (tmp_path / "a.txt").write_text("hello")
    return tmp_path


def run(*arguments):
    result = CliRunner().invoke(config, [str(one) for one in arguments])
    return result.exit_code, result.stdout, result.stderr


def test_local_files_of_a_butane_config(folder):
    code, output, _ = run("check", folder / "node.bu")
    assert code == 1 and "-d/--files-dir" in output
    code, output, _ = run("check", "-d", folder, folder / "node.bu")
    assert code == 0 and output == "applied on the first boot: 1 file\n"


def test_convert_prints_ignition(folder):
    code, output, stderr = run("convert", "-d", folder, folder / "node.bu")
    assert code == 0 and not stderr
    assert json.loads(output)["storage"]["files"][0]["contents"]["source"] == "data:,hello"


def test_convert_prints_errors_to_stderr(folder):
    (folder / "node.bu").write_text(BUTANE.replace("path:", "paht:"))
    code, output, stderr = run("convert", "-d", folder, folder / "node.bu")
    assert code == 1 and not output
    assert stderr.splitlines() == [
        "line 5: warning: unused key paht, did you mean path?",
        "line 5: error: path not specified",
    ]


def test_check_ignores_the_hosts_kernel_command_line(folder):
    present = Path("/proc/cmdline").read_text().split()[0]
    arguments = f"kernel_arguments:\n  should_not_exist: ['{present}']\n"
    (folder / "node.bu").write_text(f"variant: strake\nversion: 1.0.0\n{arguments}")
    code, output, _ = run("check", folder / "node.bu")
    assert (code == 1) == (present in image_inventory.kernel_arguments().split()), output


def test_check_knows_the_images_kernel_command_line(folder):
    arguments = "kernel_arguments:\n  should_exist: [console=tty0]\n  should_not_exist: [quiet]\n"
    (folder / "node.bu").write_text(f"variant: strake\nversion: 1.0.0\n{arguments}")
    code, output, _ = run("check", folder / "node.bu")
    assert code == 1 and "quiet cannot be removed" in output and "console" not in output


def test_an_addon_is_signed_and_accepted_in_a_config(folder):
    key, certificate, output = (folder / name for name in ("db.key", "db.crt", "my.addon.efi"))
    request = ["openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-subj", "/CN=db"]
    subprocess.run([*request, "-keyout", key, "-out", certificate], check=True, capture_output=True)
    options = ("--key", key, "--certificate", certificate, "-o", output)
    assert run("addon", *options, "init=/bin/sh")[0] != 0 and not output.exists()
    assert run("addon", *options, "--arch", "arm64", "nosmt")[0] == 0
    assert b"PE\0\0\x64\xaa" in output.read_bytes()
    assert run("addon", *options, "nosmt", "tsx=auto")[0] == 0
    assert len(output.read_bytes()) > len(addon.build("nosmt tsx=auto"))
    file = "{path: /boot/loader/addons/my.addon.efi, contents: {local: my.addon.efi}}"
    (folder / "node.bu").write_text(f"variant: fcos\nversion: 1.5.0\nstorage: {{files: [{file}]}}")
    result = json.loads(run("check", "--json", "-d", folder, folder / "node.bu")[1])
    assert result["config"]["kernel_arguments"]["addons"] == ["my.addon.efi"]
    assert result["config"]["files"] == []


def test_json_has_the_parsed_config(folder):
    arguments = ("check", "--json", "-d", folder, folder / "node.bu")
    output = json.loads(run(*arguments)[1])
    assert (output["valid"], output["findings"]) == (True, [])
    assert output["config"]["files"][0]["content"] == {"bytes": 5}
    assert '"text": "hello"' in run(*arguments, "--show-contents")[1]


def test_check_knows_the_overlay_of_a_brand(folder, monkeypatch):
    for name in ("inventory", "image", "kernel", "metal"):
        (folder / "os").mkdir(exist_ok=True)
        (folder / "os" / name).symlink_to(repo_root() / "os" / name)
    units = folder / "os/brands/acme/overlay/usr/lib/systemd/system"
    units.mkdir(parents=True)
    (units / "acme.service").write_text("[Install]\nWantedBy=multi-user.target\n")
    shutil.copytree(repo_root() / "os/brands/strake", folder / "os/brands/acme", dirs_exist_ok=True)
    monkeypatch.setattr(image_inventory, "repo_root", lambda: folder)
    (folder / "a").write_text(
        "#cloud-config\ncoreos: {units: [{name: acme.service, enable: true}]}"
    )
    assert "acme.service does not exist" in run("check", folder / "a")[1]
    assert run("check", "--brand", "acme", folder / "a")[1] == "applied on every boot: 1 unit\n"

    (folder / "os/brands/acme/packages.lock").touch()
    assert run("check", "--brand", "acme", folder / "a")[2] == ""
    (folder / "a").write_text("#cloud-config\ncoreos: {units: [{name: web.service, enable: true}]}")
    assert "config inventory --brand acme" in run("check", "--brand", "acme", folder / "a")[2]

    (folder / "os/brands/acme/extensions/capture/overlay").mkdir(parents=True)
    enable = "#cloud-config\nwrite_files: [{path: /etc/strake/extensions.conf, content: NAME}]"
    (folder / "a").write_text(enable.replace("NAME", "capture"))
    assert "capture in /etc/strake/extensions.conf has no effect" in run("check", folder / "a")[1]
    assert run("check", "--brand", "acme", folder / "a")[1] == "applied on every boot: 1 file\n"
    (folder / "a").write_text(enable.replace("NAME", "captrue"))
    assert 'mean "capture"' in run("check", "--brand", "acme", folder / "a")[1]
