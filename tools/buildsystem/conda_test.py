import pytest

from tools.buildsystem.conda import configured_url
from tools.debian.errors import MirrorError


@pytest.mark.parametrize(
    ("text", "variables", "expected"),
    [
        ("channels: [conda-forge]\n", {}, ""),
        ("\ufeffchannel_alias: https://a/conda/\r\n", {}, "https://a/conda/conda-forge"),
        ("channel_alias: https://a", {"CONDA_CHANNEL_ALIAS": "https://b"}, "https://b/conda-forge"),
        ("custom_channels: {conda-forge: https://c}", {}, "https://c/conda-forge"),
        ("mirrored_channels: {conda-forge: [https://m/cf]}", {}, "https://m/cf"),
    ],
)
def test_the_users_settings_for_conda_apply(text, variables, expected, tmp_path):
    (tmp_path / ".condarc").write_bytes(text.encode())
    assert configured_url({"HOME": str(tmp_path), **variables}) == expected


def test_a_broken_condarc_is_named(tmp_path):
    (tmp_path / ".condarc").write_text("channel_alias: [")
    with pytest.raises(MirrorError, match=r"\.condarc is not valid YAML"):
        configured_url({"HOME": str(tmp_path)})
