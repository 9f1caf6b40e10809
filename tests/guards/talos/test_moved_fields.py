"""Fields that Talos 1.14 and 1.15 reject beside the documents that they generate. Talos' source gives the cases."""

import re
from dataclasses import replace
from pathlib import Path

import pytest
import yaml

from guards.judge.findings import RuleLevel
from guards.judge.successor import NO_LOCATION, Successor
from guards.shared.located import to_node
from guards.shared.versions import Version
from tests.guards.talos.test_rules import machine, rules
from tests.support.talos.samples import DISK, document, strategic

ROOT = Path(__file__).parents[3]
RULE = "conflicting_documents"
ETCD = "cluster: {etcd: {advertisedSubnets: [10.0.0.0/8]}}"
MEMBER = document("EtcdMemberConfig", "advertisedSubnets: [10.0.0.0/8]")
LABELS = "machine: {nodeLabels: {a: b}}"
PROXY = "cluster: {proxy: {disabled: true}}"
V1_13, V1_14, V1_15 = (Version(1, minor) for minor in (13, 14, 15))


def control_plane(*patches: str, talos: str, provider: Version | None) -> Successor:
    spec = strategic(DISK, *patches, talos=talos, generateType="controlplane")
    return replace(machine(spec, provider_talos_version=provider), is_control_plane=True)


@pytest.mark.parametrize(
    ("patches", "talos", "provider", "errors"),
    [
        ([ETCD], "v1.15", V1_15, [RULE]),
        ([ETCD], "", V1_15, [RULE]),  # the provider's Talos is the default
        ([ETCD], "v1.14", V1_15, []),
        ([ETCD], "v1.15", V1_14, []),  # the provider cannot generate the documents
        ([ETCD, MEMBER], "v1.15", V1_15, [RULE]),
        ([ETCD, document("EtcdMemberConfig", "$patch: delete")], "v1.15", V1_15, [RULE]),  # the CA's document remains
        ([MEMBER], "v1.15", V1_15, []),
        ([MEMBER], "v1.14", V1_15, ["etcd_document_too_early"]),
        ([MEMBER], "", None, []),  # the provider's Talos may be new enough
        ([LABELS], "v1.14", V1_14, [RULE]),
        ([LABELS], "v1.13", V1_15, []),
        ([LABELS], "v1.14", V1_13, []),
        (["cluster: {allowSchedulingOnControlPlanes: false}"], "v1.14", V1_14, [RULE]),
        ([PROXY], "v1.15", V1_15, [RULE]),
        ([PROXY, document("KubeProxyConfig", "$patch: delete")], "v1.15", V1_15, []),
    ],
)
def test_a_field_conflicts_exactly_where_its_document_is_generated(
    patches: list[str], talos: str, provider: Version | None, errors: list[str]
) -> None:
    assert rules(control_plane(*patches, talos=talos, provider=provider)) == errors


def test_it_is_a_warning_while_the_provider_is_unknown() -> None:
    successor = control_plane(ETCD, talos="v1.15", provider=None)
    assert (rules(successor), rules(successor, RuleLevel.WARNING)) == ([], [RULE])


@pytest.mark.parametrize(("patch", "errors"), [(PROXY, []), (LABELS, [RULE])])
def test_a_worker_has_no_documents_of_the_control_plane(patch: str, errors: list[str]) -> None:
    assert rules(machine(strategic(DISK, patch, talos="v1.15"), provider_talos_version=V1_15)) == errors


@pytest.mark.parametrize(("patch", "errors"), [(DISK, []), ("cluster: {network: {cni: {name: none}}}", [RULE])])
def test_the_subnets_that_the_provider_sets_are_no_conflict(patch: str, errors: list[str]) -> None:
    network = to_node({"pods": {"cidrBlocks": ["10.244.0.0/16"]}}, NO_LOCATION)
    assert rules(replace(control_plane(patch, talos="v1.15", provider=V1_15), cluster_network=network)) == errors


def test_the_manual_leads_the_example_to_talos_1_15() -> None:
    example = yaml.safe_load((ROOT / "rollout.yaml").read_text())
    pools = example["defaults"], example["clusters"][0]["controlPlane"]
    patches = [yaml.safe_dump(patch) for pool in pools for patch in pool["strategicPatches"]]
    kept = example["defaults"]["talosVersion"]
    assert rules(control_plane(*patches, talos=kept, provider=V1_15)) == []
    assert rules(control_plane(*patches, talos="v1.15", provider=V1_15)) == [RULE, RULE]

    section = (ROOT / "docs/providers.md").read_text().partition("## Upgrade Talos")[2]
    block = re.search(r"```yaml\n(.*?)```", section, re.DOTALL)
    assert block
    rewritten = control_plane(*map(yaml.safe_dump, yaml.safe_load(block[1])), talos="v1.15", provider=V1_15)
    assert (rules(rewritten), rules(rewritten, RuleLevel.WARNING)) == ([], [])
