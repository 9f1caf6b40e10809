"""Build further node images: two Kubernetes minor versions with a database, one for the node test, one with Rook."""

import tarfile
import tempfile
from pathlib import Path

from ci.ceph import cluster as ceph
from ci.cluster.kind import docker
from ci.cluster.kind.offline import images
from ci.cluster.settings import BIN, pins
from ci.image import oci
from ci.image.debian import HOST

CURRENT = f"localhost/kind-node:{pins()['K8S_VERSION']}"
PREVIOUS = f"localhost/kind-node:{pins()['K8S_PREVIOUS_VERSION']}"
WITH_DATABASE = "localhost/kind-node:database"
WITH_ROOK = "localhost/kind-node:rook"
WITH_PYTHON = "localhost/kind-node:python"
PYTHON = "localhost/python:3.11"
OPERATOR = f"localhost/cloudnative-pg:{pins()['CNPG_VERSION']}"
COREDNS = f"localhost/coredns:{pins()['COREDNS_VERSION']}"
POSTGRES_MAJOR = 15
POSTGRES = f"localhost/postgresql:{POSTGRES_MAJOR}"
"""CloudNativePG reads the version from the tag."""
POSTGRES_USER = 26
ROOK = f"localhost/rook:{pins()['ROOK_VERSION']}"
"""Like Rook's own image, it also holds Ceph."""
CEPH_USER = 167


def provide() -> None:
    """Build both images of an upgrade from the offline node image, once per Docker daemon."""
    if docker.shows("docker", "images", "--quiet", PREVIOUS):
        return
    provide_database()
    with tempfile.TemporaryDirectory(dir=images.FETCHED) as name:
        scratch = Path(name)
        # During the upgrade, nodes of either version run kube-proxy of the other.
        for reference, program, path in images.kubernetes_programs(BIN / "previous", pins()["K8S_PREVIOUS_VERSION"]):
            images.archive(scratch, reference, program if program == "etcd" else f"previous/{program}", path)
        folders = {"bin": BIN, "images": scratch, "here": Path(__file__).parent}
        derive(CURRENT, WITH_DATABASE, folders, "add_previous")
        derive(PREVIOUS, CURRENT, folders, "downgrade")


def provide_database() -> None:
    """Build the image with CloudNativePG and CoreDNS from the offline node image, once per Docker daemon."""
    if docker.shows("docker", "images", "--quiet", WITH_DATABASE):
        return
    with tempfile.TemporaryDirectory(dir=images.FETCHED) as name:
        scratch = Path(name)
        images.archive(scratch, COREDNS, "coredns", "coredns")
        operator(scratch)
        postgres(scratch)
        folders = {"bin": BIN, "images": scratch, "fetched": images.FETCHED, "here": Path(__file__).parent}
        derive(WITH_DATABASE, images.NODE, folders, "add_database")


def provide_python() -> None:
    """Build the image with Python and CoreDNS from the offline node image, once per Docker daemon."""
    if docker.shows("docker", "images", "--quiet", WITH_PYTHON):
        return
    with tempfile.TemporaryDirectory(dir=images.FETCHED) as name:
        images.archive(Path(name), COREDNS, "coredns", "coredns")
        python(Path(name))
        folders = {"bin": BIN, "images": Path(name), "fetched": images.FETCHED, "here": Path(__file__).parent}
        derive(WITH_PYTHON, images.NODE, folders, "add_python")


def provide_rook() -> None:
    """Build the image with Rook and Ceph from the offline node image, once per Docker daemon."""
    if docker.shows("docker", "images", "--quiet", WITH_ROOK):
        return
    with tempfile.TemporaryDirectory(dir=images.FETCHED) as name:
        rook(Path(name))
        folders = {"bin": BIN, "images": Path(name), "ceph": ceph.ROOT, "here": Path(__file__).parent}
        derive(WITH_ROOK, images.NODE, folders, "add_rook")


def operator(folder: Path) -> None:
    with tarfile.open(folder / "layer", "w") as layer:
        for path in ("manager", f"operator/manager_{HOST}"):
            layer.addfile(images.link(path, "cnpg-manager"))
    oci.write(folder / "operator.tar", OPERATOR, [oci.Layer.of(folder / "layer")], {"Entrypoint": ["/manager"]})


def postgres(folder: Path) -> None:
    """Write an image of links to Debian's PostgreSQL in the node's /programs, with the user of CloudNativePG."""
    with tarfile.open(folder / "layer", "w") as layer:
        for path in ("bin", "lib", "lib64", "usr"):
            layer.addfile(images.link(path, f"postgres/{path}"))
    account = f"postgres:x:{POSTGRES_USER}:{POSTGRES_USER}::/var/lib/postgresql:/bin/sh\n"
    users = oci.layer_of_files({"etc/passwd": account.encode()}, folder / "users")
    config = {"Env": [f"{oci.PATH}:/usr/lib/postgresql/{POSTGRES_MAJOR}/bin"], "User": str(POSTGRES_USER)}
    oci.write(folder / "postgres.tar", POSTGRES, [oci.Layer.of(folder / "layer"), users], config)


def python(folder: Path) -> None:
    """Write an image of links to Debian's Python in the node's /programs."""
    with tarfile.open(folder / "layer", "w") as layer:
        for path in ("bin", "lib", "lib64", "usr"):
            layer.addfile(images.link(path, f"python/{path}"))
    oci.write(folder / "python.tar", PYTHON, [oci.Layer.of(folder / "layer")], {"Env": [oci.PATH]})


def rook(folder: Path) -> None:
    """Write an image of links to Debian's Ceph in the node's /programs, with the folders that its daemons write to."""

    def as_installed(entry: tarfile.TarInfo) -> tarfile.TarInfo:
        if entry.name.startswith(("var/lib/ceph", "var/log/ceph")):
            entry.uid = entry.gid = CEPH_USER
        return entry

    with tarfile.open(folder / "layer", "w") as layer:
        for path in ("bin", "lib", "lib64", "sbin", "usr"):
            layer.addfile(images.link(path, f"ceph/{path}"))
        for path in ("etc", "run", "tmp", "var"):
            layer.add(ceph.ROOT / path, path, filter=as_installed)
    config = {"Entrypoint": ["/usr/local/bin/rook"]}
    oci.write(folder / "rook.tar", ROOK, [oci.Layer.of(folder / "layer")], config)


def derive(name: str, base: str, folders: dict[str, Path], step: str) -> None:
    """Build a node image by running a step of upgradable.sh in another one."""
    volumes = (f"--volume={folder}:/from/{inside}:ro" for inside, folder in folders.items())
    docker.shows("docker", "run", "--name", step, "--entrypoint=/from/here/upgradable.sh", *volumes, base, step)
    docker.shows("docker", "commit", *(f"--change={each}" for each in [*images.NODE_SETTINGS, "CMD []"]), step, name)
    docker.shows("docker", "rm", step)
