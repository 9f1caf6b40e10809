"""The warnings for kubeadm pools: scripts that install another Kubernetes, and a provider that is too old for it.

Under kubeadm, a pool's `version` installs nothing. The programs come from the OS image or from a boot script, which is
easily forgotten in an upgrade.

Recent Kubernetes versions also need a new ClusterRoleBinding, which the control-plane provider must create during the
upgrade. With an older provider, the rollout gets stuck.
"""

import re
from collections.abc import Iterable, Iterator

from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import ConfigObject, Successor
from guards.shared.located import YamlNode
from guards.shared.versions import Version, parse_version, scan_version

_VERSION_IN_SCRIPT = re.compile(
    r"(?:(?:kubernetes|k8s|kube|kubelet|kubeadm)_?version=|\bkube(?:let|adm)[=-]|/core:/stable:/|dl\.k8s\.io/(?:release/)?)"
    r"""["']?v?(1\.\d\d(?:\.\d{1,3})?)\b""",
    re.IGNORECASE,
)
"""A Kubernetes version in a shell variable, a package name, a package repository or a download address."""
_COMMENT = re.compile(r"(^|\s)#.*")
_NEEDS_BINDING = {Version(1, 33): 12, Version(1, 34): 8, Version(1, 35): 5, Version(1, 36): 1}
"""The first patch of each Kubernetes minor version whose API server reaches the kubelets only through the
ClusterRoleBinding `kubeadm:apiserver-kubelet-client`. Later minor versions all need it.
"""
_CREATES_BINDING = {Version(1, 11): 11, Version(1, 12): 8, Version(1, 13): 2}
"""The first patch of each minor version of the kubeadm control-plane provider that creates this binding.

Source of both: the troubleshooting page of Cluster API 1.14, and workload_cluster_rbac.go at these tags.
"""
_PROVIDER_IMAGE = re.compile(r"(?:.*/)?kubeadm-control-plane-controller(?:-\w+)?:(v[^@]+)(?:@.*)?")


def commands_of_another_version(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if a boot script seems to install another Kubernetes version than the pool's."""
    config = successor.kubeadm_config
    pool_version = parse_version(successor.version.text())
    if config is None or not pool_version:
        return

    for field, script in _boot_scripts(config):
        code = _COMMENT.sub("", script.text())
        for script_version in _VERSION_IN_SCRIPT.findall(code):
            if not scan_version(script_version).agrees_with(pool_version):
                text = (
                    f"{field} names Kubernetes v{script_version}, but {successor.pool} has version "
                    f"{successor.version.text()}; if it installs Kubernetes, change the version there too"
                )
                yield RuleFinding(RuleLevel.WARNING, config, script, text)
                return


def _boot_scripts(config: ConfigObject) -> Iterator[tuple[str, YamlNode]]:
    """Yield the field name and the content of each command or file that could install Kubernetes."""
    for index, command in enumerate(config.spec.items("preKubeadmCommands")):
        yield f"preKubeadmCommands[{index}]", command
    for index, file in enumerate(config.spec.items("files")):
        if content := file.at("content"):
            yield f"files[{index}]", content


def provider_too_old(successor: Successor) -> Iterator[RuleFinding]:
    """Warn if the upgrade needs the ClusterRoleBinding, and the provider is too old to create it.

    This is not an error, because the user may have created the binding by hand.
    """
    before = successor.before_change
    version = successor.version.text()
    provider_version = parse_version(successor.kubeadm_provider_version)
    if not before or not successor.is_control_plane or successor.bootstrap_kind != "KubeadmConfig":
        return
    if not needs_kubelet_binding(before.version.text(), version):
        return
    if not (provider_version and provider_version.has_patch) or _has_reached(provider_version, _CREATES_BINDING):
        return

    text = (
        f"the rollout to {version} gets stuck under Cluster API {provider_version.tag}, which does not "
        "create the ClusterRoleBinding kubeadm:apiserver-kubelet-client; first upgrade the kubeadm control-plane "
        f"provider to {_find_fixed_release(provider_version)} or later, or create that binding"
    )
    yield RuleFinding(RuleLevel.WARNING, successor.pool, successor.version, text)


def _find_fixed_release(provider_version: Version) -> str:
    """Return the nearest later release of the provider that creates the binding."""
    minor = max(provider_version.minor, min(_CREATES_BINDING))
    return Version(*minor, _CREATES_BINDING[minor]).tag


def needs_kubelet_binding(old_version: str, new_version: str) -> bool:
    """Return whether this upgrade is the first that needs the ClusterRoleBinding."""
    old = parse_version(old_version)
    new = parse_version(new_version)
    if not (old and old.has_patch and new and new.has_patch):
        return False
    return _has_reached(new, _NEEDS_BINDING) and not _has_reached(old, _NEEDS_BINDING)


def release_from_images(images: Iterable[str], pinned: Iterable[str] = ()) -> str:
    """Return the release of the kubeadm control-plane provider, or "" unless exactly one is found.

    `images` are container images, of which one may be the provider's. `pinned` are releases known from elsewhere.
    """
    releases = {release for release in pinned if release}
    for image in images:
        if match := _PROVIDER_IMAGE.fullmatch(image):
            releases.add(match[1])
    return releases.pop() if len(releases) == 1 else ""


def _has_reached(version: Version, first_patches: dict[Version, int]) -> bool:
    """Return whether a complete version has the change that these patches introduced."""
    if version.minor in first_patches:
        return version[2] >= first_patches[version.minor]
    return version.minor > max(first_patches)
