"""The checksums at the end of a generated file with pools, which show whether a pool is still as `export` wrote it.

A checksum covers the parsed objects of one pool. Line endings, comments and a formatter therefore do not change it.
The checksums are comments, so they reach no cluster.
"""

import hashlib
import json
import re
from collections.abc import Iterable

from workflows.manifests.metadata import Manifest
from workflows.yamls import plain as yamls

Pools = dict[str, list[Manifest]]
"""The objects of one file, by the name of their pool. `export` writes one for each."""

_CHECKSUM_CHARS = 16
_CHECKSUM_LINE = re.compile(rf"^ *# Checksum of (\S+): ([0-9a-f]{{{_CHECKSUM_CHARS}}}) *$\n?", re.MULTILINE)
_CONTENT_HASH = re.compile(r"-[0-9a-f]{8}$")
"""The content hash at the end of a TalosConfigTemplate's name."""


def pool_name(manifest: Manifest) -> str:
    name = str(manifest["metadata"]["name"])
    return _CONTENT_HASH.sub("", name) if manifest["kind"] == "TalosConfigTemplate" else name


def group_by_pool(manifests: Iterable[Manifest]) -> Pools:
    pools: Pools = {}
    for manifest in manifests:
        pools.setdefault(pool_name(manifest), []).append(manifest)
    return pools


def parse_pools(text: str) -> Pools:
    """Raises yaml.YAMLError, or KeyError or TypeError if a document is no Kubernetes object."""
    return group_by_pool(filter(None, yamls.load_all(text)))


def compute_checksums(pools: Pools) -> dict[str, str]:
    checksums = {}
    for name, manifests in pools.items():
        content = json.dumps(manifests, sort_keys=True, default=str).encode()
        checksums[name] = hashlib.sha256(content).hexdigest()[:_CHECKSUM_CHARS]
    return checksums


def format_checksums(pools: Pools) -> str:
    return "".join(f"# Checksum of {name}: {checksum}\n" for name, checksum in compute_checksums(pools).items())


def read_checksums(text: str) -> dict[str, str]:
    return dict(_CHECKSUM_LINE.findall(text))


def without_checksums(text: str) -> str:
    return _CHECKSUM_LINE.sub("", text)
