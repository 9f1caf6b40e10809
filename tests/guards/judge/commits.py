"""Commits that change one pool: a mistake for each rule of the list, and changes that are harmless."""

from dataclasses import dataclass, field, replace
from random import Random
from typing import Any

from guards.shared.releases import TALOS
from tests.guards.judge.kubeadm_pools import joining
from tests.support.talos.samples import DISK, FAILING, LINK, Spec, document, operations, strategic

BEFORE = "v1.34.1"
"""The version of every machine before the commit."""
FILES = frozenset({"verify", "plan", "run"})
ALL = FILES | {"export"}
RUN = frozenset({"run"})


@dataclass(frozen=True)
class Commit:
    rule: str
    """The rule that finds it. Empty if it is harmless."""
    level: str = "error"
    talos: Spec | None = field(default_factory=strategic)
    """The changed pool's TalosConfig, or None for kubeadm workers."""
    version: str = BEFORE
    on_control_plane: bool | None = None
    """Which pool changes; None if either may."""
    kind: str = "MetalMachine"
    template: dict[str, Any] = field(default_factory=dict)
    kubeadm: dict[str, Any] = field(default_factory=dict)
    """The KubeadmConfig of workers without `talos`."""
    seen_by: frozenset[str] = ALL
    """The commands that have the inputs to find it."""


def installer(tag: str, talos: str = "v1.12") -> Spec:
    return strategic(f"machine: {{install: {{image: 'ghcr.io/siderolabs/installer:{tag}'}}}}", talos=talos)


def kubelet(image: str) -> Spec:
    return strategic(f"machine: {{kubelet: {{image: '{image}'}}}}")


def metal3(rule: str, level: str, name: str, **more: Any) -> Commit:
    return Commit(
        rule, level, kind="Metal3Machine", template={"image": {"url": f"http://images.invalid/{name}"}}, **more
    )


def with_kubeadm(rule: str, level: str, config: dict[str, Any]) -> Commit:
    return Commit(rule, level, talos=None, on_control_plane=False, kubeadm=config)


CLOUD = "{extraArgs: {cloud-provider: external}}"
TESTED_ELSEWHERE = {
    "provider_too_old", "etcd_too_old", "manifests_stay_old", "addon_turned_on", "talos_version_changed",
}  # fmt: skip
"""The rules that these commits cannot show. The first needs a kubeadm control plane (test_kubeadm.py), and the others
the machines' earlier configuration (tests/workflows/plan/test_talos_upgrades.py).
"""
COMMITS = (
    Commit("", version="v1.34.2"),
    Commit("", talos=installer("v1.13.9", "v1.11"), version="v1.35.0", on_control_plane=True),
    Commit("minor_skip", talos=strategic(talos="v1.13"), version="v1.36.0", on_control_plane=True, seen_by=FILES),
    Commit("downgrade", version="v1.32.0", on_control_plane=True),  # export sees that the workers would be newer
    Commit("worker_skew", version="v1.35.0", on_control_plane=False),
    Commit("worker_skew", talos=None, version="v1.33.0", on_control_plane=False),
    Commit("version_format", version="v1.34"),
    metal3("image_of_another_version", "warning", "node-v1.33.0.raw", talos=None, on_control_plane=False),
    Commit("pinned_component", "warning", kubelet("ghcr.io/siderolabs/kubelet:v1.34.0")),
    Commit("removed_flag", talos=strategic("machine: {kubelet: {extraConfig: {featureGates: {AppArmor: true}}}}")),
    Commit("removed_flag", talos=strategic(f"cluster: {{apiServer: {CLOUD}}}"), on_control_plane=True),
    Commit("", talos=strategic(f"cluster: {{controllerManager: {CLOUD}}}"), on_control_plane=True),
    with_kubeadm("removed_flag", "error", joining([{"name": "feature-gates", "value": "SidecarContainers=false"}])),
    with_kubeadm("commands_of_another_version", "warning", {"preKubeadmCommands": ["KUBERNETES_VERSION=1.33.4"]}),
    Commit("talos_version_format", talos=strategic(talos="newest")),
    Commit("kubernetes_too_old", talos=strategic(talos="v1.14"), version="v1.31.0", on_control_plane=False),
    Commit("kubernetes_too_new", talos=installer("v1.10.9", "v1.10")),
    Commit("kubernetes_too_new", "warning", strategic(talos="v1.10")),
    Commit("unknown_talos", "not checked", strategic(talos=TALOS.newest.add_minors(1).tag)),
    Commit(
        "etcd_document_too_early",
        talos=strategic(document("EtcdMemberConfig", "extraArgs: {}")),
        on_control_plane=True,
    ),
    Commit("talos_older_than_its_configuration", talos=installer("v1.11.5")),
    Commit("installer_beside_the_factory", "warning", installer("v1.12.6") | {"imageFactory": {"bootloader": "grub"}}),
    metal3("os_image", "error", "withdrawn.raw", seen_by=RUN),
    Commit("installer_image", talos=installer("withdrawn"), seen_by=RUN),
    Commit("installer_image", talos=installer("not a tag")),
    Commit("kubernetes_image", version="v1.34.2-withdrawn", seen_by=RUN),
    Commit("kubernetes_image", talos=kubelet("Not/Valid")),
    *(Commit(rule, talos=spec) for rule, spec in FAILING.items()),
    Commit("wrong_machine_type", talos=strategic("machine: {type: init}")),
    Commit("too_new_for_the_provider", talos=strategic(LINK, talos="v1.11"), seen_by=FILES),
    Commit("rejected_by_talosctl", talos=strategic("machine: {nodeLabels: {a: refused}}")),
    Commit("no_install_disk", "warning", operations(("add", "/machine/install", {"wipe": True}))),
    Commit("unseen_sidero_patches", "not checked", strategic(DISK), template={"serverClassRef": {"name": "any"}}),
)
_HARMLESS = (DISK, "machine: {sysctls: {vm.swappiness: '10'}}", "machine: {env: {A: b}}", "debug: true")


def varied(commit: Commit, random: Random) -> Commit:
    """Return the commit for one of the pools that it fits, with harmless patches around its own."""
    talos = commit.talos
    if talos and "strategicPatches" in talos:
        patches = list(talos["strategicPatches"])
        for each in random.sample(_HARMLESS, random.randint(0, 2)):
            patches.insert(random.randint(0, len(patches)), each)
        talos = talos | {"strategicPatches": patches}
    either = random.random() < 0.5
    return replace(
        commit, talos=talos, on_control_plane=either if commit.on_control_plane is None else commit.on_control_plane
    )
