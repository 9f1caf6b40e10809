"""A helper that runs Debian's docker-registry on a free loopback port for the image tests."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ci.cluster.settings import BIN

CONFIGURATION = """\
version: 0.1
storage: {{filesystem: {{rootdirectory: {folder}/registry}}}}
http: {{addr: "127.0.0.1:{port}"}}
"""


def is_there() -> bool:
    return bool(shutil.which("docker-registry", path=BIN) and shutil.which("skopeo"))


@contextmanager
def serving(folder: Path, port: int = 0) -> Iterator[str]:
    """Run a registry that stores its images in `folder`, and yield its address."""
    configuration = folder / "registry.yaml"
    configuration.write_text(CONFIGURATION.format(folder=folder, port=port))
    arguments = [BIN / "docker-registry", "serve", configuration]
    with subprocess.Popen(arguments, stderr=subprocess.PIPE, stdout=subprocess.DEVNULL, text=True) as process:
        assert process.stderr is not None
        addresses = (re.search(r"listening on (127\.0\.0\.1:\d+)", line) for line in process.stderr)
        found = next((address for address in addresses if address), None)
        try:
            assert found is not None, "docker-registry ended before it listened"
            yield found[1]
        finally:
            process.kill()
