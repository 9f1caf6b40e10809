"""Nothing replaces a placeholder in an object that has been applied."""

from contextlib import closing
from pathlib import Path

import pytest

from guards.core.outcomes import Status
from tests.support.api.faulty import Faulty, reply
from tests.support.probes.images import metal3, statuses, talos
from tests.support.probes.talos_config import context, evaluated, script


@pytest.mark.parametrize("field", ["talosVersion", "generateType"])
def test_field_of_the_talos_config_fails(field: str, tmp_path: Path) -> None:
    found = context(script(tmp_path, "echo v1.12.6"), **{field: "${VALUE}"})
    assert [each.status for each in evaluated(found) if field in each.message] == [Status.FAILED]


def test_installer_fails() -> None:
    assert statuses(talos("http://127.0.0.1:1", image="installer:${TAG}")) == [Status.FAILED]


def test_os_image_is_looked_up() -> None:
    with closing(Faulty()) as server:
        server.script = [reply(404)]
        assert statuses(metal3(f"{server.url}/os-${{VERSION}}.img")) == [Status.FAILED]
