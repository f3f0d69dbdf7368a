from services.lib.release import running_version


def test_the_command_line_comes_before_os_release(tmp_path):
    assert running_version.running(tmp_path) == ""
    for path, text, version in (
        ("usr/lib/os-release", 'IMAGE_VERSION_ID=1\r\nVERSION_ID="324.0.0"\r\n', "324.0.0"),
        ("proc/cmdline", "ro quiet\n", "324.0.0"),
        ("proc/cmdline", "strake.version=1.0.0 strake.version=325.0.0\n", "325.0.0"),
    ):
        (tmp_path / path).parent.mkdir(parents=True, exist_ok=True)
        (tmp_path / path).write_text(text)
        assert running_version.running(tmp_path) == version
