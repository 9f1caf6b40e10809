"""A fixture that runs Debian's Alertmanager on loopback."""

import json
import socket
import subprocess
from collections.abc import Callable, Iterator
from contextlib import closing
from pathlib import Path
from typing import Any
from urllib.request import ProxyHandler, build_opener

import pytest

CONFIGURATION = "{route: {receiver: nobody}, receivers: [{name: nobody}]}"
IN_ITS_PLACE = 'mount --bind "$0" /usr/share && exec "$@"'
"""A shell wrapper that bind-mounts the unpacked Alertmanager package over /usr/share, where Debian's build expects its
templates.
"""


@pytest.fixture
def alertmanager(debian_program: Callable[[str, str], str], tmp_path: Path) -> Iterator[str]:
    """Start an Alertmanager and yield its URL."""
    program = Path(debian_program("prometheus-alertmanager", "prometheus-alertmanager"))
    (tmp_path / "alertmanager.yml").write_text(CONFIGURATION)
    with closing(socket.create_server(("127.0.0.1", 0))) as free:
        address = f"127.0.0.1:{free.getsockname()[1]}"
    shell = ("unshare", "--map-root-user", "--mount", "sh", "-c", IN_ITS_PLACE, program.parents[1] / "share")
    flags = ("--config.file=alertmanager.yml", "--storage.path=.", "--cluster.listen-address=")
    command = (*shell, program, *flags, f"--web.listen-address={address}")
    with subprocess.Popen(command, cwd=tmp_path, stderr=subprocess.PIPE, text=True) as process:
        assert process.stderr is not None
        said = []
        for line in process.stderr:
            said.append(line)
            if "Listening on" in line:
                yield f"http://{address}"
                process.kill()
                return
        pytest.skip(f"Alertmanager cannot be started here: {said[-1:]}")


def alerts(url: str) -> list[dict[str, Any]]:
    with build_opener(ProxyHandler({})).open(f"{url}/api/v2/alerts") as answer:
        found: list[dict[str, Any]] = json.load(answer)
    return found
