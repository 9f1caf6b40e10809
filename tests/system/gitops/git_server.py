"""A git server that pods can push to, and an image with the host's git."""

import re
import shutil
import subprocess
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from ci.cluster import pods
from ci.cluster.settings import node_ip
from ci.image import oci

IMAGE, PORT = "localhost/git:test", 19418


def import_image(folder: Path) -> None:
    """Make IMAGE available to pods. It has git, sh and grep, with their libraries."""
    root = folder / "root"
    programs = [Path(shutil.which(name, path="/usr/bin:/bin")) for name in ("git", "sh", "grep")]
    libraries = re.findall(r"/\S+(?= \()", subprocess.run(["ldd", *programs], capture_output=True, text=True).stdout)
    for file in (*programs, *map(Path, libraries)):
        (root / file.relative_to("/")).parent.mkdir(parents=True, exist_ok=True)
        shutil.copy(file, root / file.relative_to("/"))
    (root / "tmp").mkdir()
    (root / "tmp").chmod(0o1777)
    oci.write(folder / "git.tar", IMAGE, [oci.layer_of_folder(root, folder / "layer.tar")], {"Env": [oci.PATH]})
    pods.import_images([folder / "git.tar"])


@contextmanager
def serving(repository: Path) -> Iterator[str]:
    """Serve a repository on the test cluster's own network, and yield its URL. A push updates its work tree."""
    subprocess.run(["git", "-C", repository, "config", "receive.denyCurrentBranch", "updateInstead"], check=True)
    daemon = Path(subprocess.check_output(["git", "--exec-path"], text=True).strip(), "git-daemon")
    flags = f"--listen={node_ip()} --port={PORT} --reuseaddr --export-all --enable=receive-pack".split()
    with subprocess.Popen([daemon, *flags, f"--base-path={repository.parent}", repository]) as server:
        try:
            yield f"git://{node_ip()}:{PORT}/{repository.name}"
        finally:
            server.terminate()
