"""Build Docker images offline: the Python base image, a load balancer, and a kind node with all its pods' images
preloaded.
"""

import re
import shutil
import tarfile
import tempfile
from collections.abc import Iterator
from pathlib import Path

from ci.cluster import capi, images, render
from ci.cluster.kind import docker
from ci.cluster.kind.offline.releases import image_of
from ci.cluster.settings import BIN, CACHE, ROOT, pins
from ci.image import oci

FETCHED = CACHE / "kind"
"""The folder with the downloads of fetch.sh."""
NODE = "localhost/kind-node:offline"
NODE_SETTINGS = ["ENV container=docker", 'ENTRYPOINT ["/usr/local/bin/entrypoint", "/sbin/init"]']
ARGO = {"workflow-controller": "workflow-controller", "argoexec": "argoexec", "argocli": "argo"}
"""The binary in each Argo image, by image name."""
HAPROXY = "kindest/haproxy:v20230606-42a2262b"
"""The load balancer image that Cluster API's Docker backend uses by default."""
IPTABLES = re.compile(
    r"\./(s?bin|lib|lib64|usr/lib64/.*|(usr/sbin|etc/alternatives)/(x|ip|ip6)tables.*"
    r"|usr/lib/[^/]+/(xtables/.*|(ld-linux|lib(c|m|mnl|nftnl|xtables|ip[46]tc|nfnetlink|netfilter_conntrack)\.so).*))"
)
"""Matches the paths in a Debian root file system that iptables needs."""


def python_base() -> None:
    """Build a Debian image with Python, and tag it with the name in the Containerfile's FROM line.

    Its pip installs from a local wheel folder.
    """
    (name,) = re.findall(r"^FROM (\S+)", (ROOT / "ci/image/Containerfile").read_text(), re.MULTILINE)
    settings = ["ENV PIP_NO_INDEX=1 PIP_FIND_LINKS=/wheels"]
    folders = {"wheels": FETCHED / "wheels", "usr/local": FETCHED / "local"}
    commit(name, "python", folders, "cp -a /from/. /", settings)


def load_balancer() -> None:
    """Build Debian's HAProxy under the name that Cluster API's Docker backend uses."""
    commit(
        HAPROXY, "python", {"haproxy": FETCHED / "haproxy", "here": Path(__file__).parent}, "/from/here/haproxy.sh", []
    )


def node() -> None:
    files = Path(render.module_folder("sigs.k8s.io/kind", pins()["KIND_VERSION"]), "images/base/files")
    images.IMAGES.mkdir(parents=True, exist_ok=True)
    with tempfile.TemporaryDirectory(dir=FETCHED) as scratch:
        linked = []
        for reference, program, path in programs():
            archive(Path(scratch), reference, program, path)
            linked.append(program)
        shutil.copy(images.pause_archive(), scratch)
        folders = {"kind": files, "bin": BIN, "images": Path(scratch), "here": Path(__file__).parent}
        commit(NODE, "node", folders, f"env PAUSE={images.PAUSE} /from/here/node.sh {' '.join(linked)}", NODE_SETTINGS)


def programs() -> Iterator[tuple[str, str, str]]:
    """Yield (image reference, local binary, path in the image) for each image that the node needs."""
    yield from kubernetes_programs(BIN, pins()["K8S_VERSION"])
    for image, program in ARGO.items():
        yield f"quay.io/argoproj/{image}:{pins()['ARGO_WF_VERSION']}", program, f"bin/{program}"
    for provider in capi.PROVIDERS:
        yield image_of(provider), provider.binary, "manager"


def kubernetes_programs(folder: Path, version: str) -> Iterator[tuple[str, str, str]]:
    """Like `programs`, for the images that the kubeadm in this folder uses."""
    asked = docker.shows(str(folder / "kubeadm"), "config", "images", "list", "--kubernetes-version", version)
    for reference, program in re.findall(r"^(\S+/(etcd|kube-[a-z-]+):\S+)$", asked, re.MULTILINE):
        yield reference, program, f"usr/local/bin/{program}"


def link(path: str, target: str) -> tarfile.TarInfo:
    """Return a layer's entry for a link into the node's /programs."""
    entry = tarfile.TarInfo(path)
    entry.type, entry.linkname = tarfile.SYMTYPE, f"/programs/{target}"
    return entry


def archive(folder: Path, reference: str, program: str, path: str) -> None:
    """Write an image whose program is a link into the node's /programs. kube-proxy also gets iptables."""
    with tarfile.open(folder / "layer", "w") as layer:
        if path.endswith("kube-proxy"):
            with tarfile.open(FETCHED / "python.tar") as debian:
                for each in (each for each in debian if IPTABLES.fullmatch(each.name)):
                    layer.addfile(each, debian.extractfile(each) if each.isfile() else None)
        layer.addfile(link(path, program))
    user = "0" if path.startswith("usr/") else "65532"  # Kubernetes components run as root
    config = {"Entrypoint": [f"/{path}"], "User": user}
    oci.write(folder / f"{Path(program).name}.tar", reference, [oci.Layer.of(folder / "layer")], config)


def commit(name: str, system: str, folders: dict[str, Path], command: str, settings: list[str]) -> None:
    """Build an image by running a command in a fetched Debian, with the folders mounted below
    /from, and committing it.
    """
    base = docker.shows("docker", "import", str(FETCHED / f"{system}.tar")).strip()
    volumes = (f"--volume={folder}:/from/{inside}:ro" for inside, folder in folders.items())
    # The image keeps this signal. systemd needs it, but it would kill an evicted step with exit code 165.
    stop = ["--stop-signal=SIGRTMIN+3"] if system == "node" else []
    docker.shows("docker", "run", "--name", system, *stop, *volumes, base, *command.split())
    docker.shows("docker", "commit", *(f"--change={each}" for each in settings), system, name)
    docker.shows("docker", "rm", system)
