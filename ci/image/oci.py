"""Writing OCI images without Docker: layers from folders or files in memory, an archive that containerd, kind, podman
and skopeo read. Owners are root and times zero, so equal content has an equal digest.
"""

import gzip
import hashlib
import io
import json
import os
import shutil
import stat
import tarfile
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path
from typing import IO, Any

from ci.image.debian import HOST

TYPE = "application/vnd.oci.image."
EPOCH = "1970-01-01T00:00:00Z"
PATH = "PATH=/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin"


@dataclass(frozen=True)
class Layer:
    """An image layer on disk. `digest` is the file's sha256; `packed` is that of the inner tar, if it is compressed."""

    path: Path
    digest: str
    packed: str | None = None

    @classmethod
    def of(cls, path: Path, packed: str | None = None) -> Layer:
        with path.open("rb") as content:
            return cls(path, f"sha256:{hashlib.file_digest(content, 'sha256').hexdigest()}", packed)

    def compressed(self, target: Path) -> Layer:
        """Return a gzip-compressed copy of the layer for a registry, about a third of the size."""
        with (
            self.path.open("rb") as content,
            target.open("wb") as file,
            gzip.GzipFile("", "wb", compresslevel=6, fileobj=file, mtime=0) as packer,
        ):
            shutil.copyfileobj(content, packer, 1 << 20)
        return Layer.of(target, packed=self.digest)


def anonymous(info: tarfile.TarInfo) -> tarfile.TarInfo:
    """Reset a tar entry's owner, time and mode, so that it does not depend on the builder's user or umask."""
    info.uid = info.gid = info.mtime = 0
    info.uname = info.gname = ""
    if not info.mode & stat.S_ISVTX and not info.issym():
        info.mode = 0o755 if info.mode & 0o100 else 0o644
    return info


def layer_of_folder(root: Path, target: Path) -> Layer:
    """Pack a root folder into a layer, keeping links and executable bits."""
    with tarfile.open(target, "w", format=tarfile.GNU_FORMAT) as tar:
        for name in sorted(os.listdir(root)):
            tar.add(root / name, arcname=name, filter=anonymous)
    return Layer.of(target)


def layer_of_files(files: Mapping[str, bytes], target: Path, mode: int = 0o644) -> Layer:
    """Pack files by their path in the image, parents included."""
    parents = {str(parent) for name in files for parent in Path(name).parents if str(parent) != "."}
    with tarfile.open(target, "w", format=tarfile.GNU_FORMAT) as tar:
        for name in sorted({*files, *parents}):
            info = tarfile.TarInfo(name)
            info.type, info.mode = (tarfile.REGTYPE, mode) if name in files else (tarfile.DIRTYPE, 0o755)
            info.size = len(files.get(name, b""))
            tar.addfile(info, io.BytesIO(files.get(name, b"")))
    return Layer.of(target)


def write(archive: Path, reference: str, layers: Sequence[Layer], config: dict[str, Any]) -> str:
    """Write the archive of an image for this machine and return the digest of its manifest."""
    entry, blobs = manifest(HOST, layers, config)
    save(archive, reference, entry, blobs, layers)
    return str(entry["digest"])


def write_index(archive: Path, reference: str, images: Mapping[str, Sequence[Layer]], config: dict[str, Any]) -> str:
    """Write one archive of the images of several architectures and return the digest of their index."""
    manifests = [manifest(architecture, layers, config) for architecture, layers in images.items()]
    index = encoded(schemaVersion=2, mediaType=f"{TYPE}index.v1+json", manifests=[entry for entry, _ in manifests])
    blobs = [index, *(blob for _, blobs in manifests for blob in blobs)]
    entry = descriptor("index.v1+json", index)
    save(archive, reference, entry, blobs, [layer for layers in images.values() for layer in layers])
    return str(entry["digest"])


def manifest(architecture: str, layers: Sequence[Layer], config: dict[str, Any]) -> tuple[dict[str, Any], list[bytes]]:
    """Return an image's index entry, and its configuration and manifest blobs."""
    image = encoded(
        architecture=architecture,
        os="linux",
        created=EPOCH,
        config={"Env": [PATH], **config},
        rootfs={"type": "layers", "diff_ids": [layer.packed or layer.digest for layer in layers]},
        history=[{"created": EPOCH, "created_by": "ci/image"} for _ in layers],
    )
    listed = encoded(
        schemaVersion=2,
        mediaType=f"{TYPE}manifest.v1+json",
        config=descriptor("config.v1+json", image),
        layers=[
            {
                "mediaType": f"{TYPE}layer.v1.tar{'+gzip' if layer.packed else ''}",
                "digest": layer.digest,
                "size": layer.path.stat().st_size,
            }
            for layer in layers
        ],
    )
    entry = descriptor("manifest.v1+json", listed) | {"platform": {"architecture": architecture, "os": "linux"}}
    return entry, [image, listed]


def save(archive: Path, reference: str, entry: dict[str, Any], blobs: Iterable[bytes], layers: Iterable[Layer]) -> None:
    """Write the OCI archive atomically."""
    names = {"io.containerd.image.name": reference, "org.opencontainers.image.ref.name": reference}
    draft = archive.with_suffix(f".{os.getpid()}.draft")  # parallel tests can build the same image
    with tarfile.open(draft, "w") as tar:
        put(tar, "oci-layout", io.BytesIO(b'{"imageLayoutVersion":"1.0.0"}'))
        put(tar, "index.json", io.BytesIO(encoded(schemaVersion=2, manifests=[entry | {"annotations": names}])))
        for blob in blobs:
            put(tar, blob_name(digest(blob)), io.BytesIO(blob))
        for layer in {layer.digest: layer for layer in layers}.values():
            with layer.path.open("rb") as content:
                put(tar, blob_name(layer.digest), content)
    draft.rename(archive)


def encoded(**document: Any) -> bytes:
    return json.dumps(document).encode()


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def blob_name(of: str) -> str:
    return f"blobs/sha256/{of.removeprefix('sha256:')}"


def descriptor(kind: str, content: bytes) -> dict[str, Any]:
    return {"mediaType": TYPE + kind, "digest": digest(content), "size": len(content)}


def put(tar: tarfile.TarFile, name: str, content: IO[bytes]) -> None:
    info = tarfile.TarInfo(name)
    info.mode = 0o644
    info.size = content.seek(0, os.SEEK_END)
    content.seek(0)
    tar.addfile(info, content)
