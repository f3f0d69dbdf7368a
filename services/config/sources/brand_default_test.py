import pytest

from services.config.sources import brand_default
from services.config.sources.metadata import Metadata
from services.config.sources.system import System


@pytest.fixture
def boot(tmp_path):
    def run(metadata, cmdline="quiet"):
        for path, text in ((brand_default.CONFIG, "default"), ("/proc/cmdline", cmdline)):
            (tmp_path / path[1:]).parent.mkdir(parents=True, exist_ok=True)
            (tmp_path / path[1:]).write_text(text)
        return brand_default.complete(metadata, System(str(tmp_path)), tmp_path).user_data

    return run


def test_the_owners_config_replaces_the_default_for_good(boot):
    assert boot(Metadata()) == b"default"
    assert boot(Metadata(user_data=b"own")) == b"own"
    assert boot(Metadata()) is None


def test_no_default_while_a_datasource_is_down_or_on_a_live_system(boot):
    assert boot(Metadata(complete=False)) is None
    assert boot(Metadata(), "strake.state=memory") is None
    assert boot(Metadata()) == b"default"
