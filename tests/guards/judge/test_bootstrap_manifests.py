"""The warning about edits that replace Talos machines, although new machines do not apply them."""

from typing import Any

import pytest

from guards.judge.successor import Member
from tests.guards.judge.pools import found, installer, part, successor, talos

RULE = "manifests_stay_old"


def cluster(**settings: Any) -> dict:
    return {"cluster": settings}


def inline(**contents: str) -> dict:
    return cluster(inlineManifests=[{"name": name, "contents": text} for name, text in contents.items()])


def cni(**settings: Any) -> dict:
    return cluster(network={"cni": settings})


def document(kind: str, **fields: Any) -> dict:
    return {"apiVersion": "v1alpha1", "kind": kind, **fields}


def append(contents: str) -> list:
    return [{"op": "add", "path": "/cluster/inlineManifests/-", "value": {"name": "a", "contents": contents}}]


def warnings(before: Any, after: Any, *, control_plane: bool = True) -> list[str]:
    machine = successor(config=talos(after), control_plane=control_plane, before_change=successor(config=talos(before)))
    findings = found(machine, RULE)
    assert all(each.level == "warning" for each in findings)
    return [each.text for each in findings]


@pytest.mark.parametrize(
    ("before", "after", "name"),
    [
        (inline(a="1"), inline(a="2"), "inline manifests"),
        (inline(a="1"), inline(b="2"), "inline manifests"),
        (inline(a="1"), {}, "inline manifests"),
        (append("1"), append("2"), "inline manifests"),
        (cluster(extraManifests=["https://a/1"]), cluster(extraManifests=["https://a/2"]), "extra manifests"),
        (
            cluster(externalCloudProvider={"manifests": ["https://a/1"]}),
            cluster(externalCloudProvider={"manifests": ["https://a/2"]}),
            "extra manifests",
        ),
        (cni(name="custom", urls=["https://a/1"]), cni(name="custom", urls=["https://a/2"]), "the CNI's manifests"),
        ({}, cluster(proxy={"mode": "ipvs"}), "kube-proxy"),
        ({}, cluster(proxy={"disabled": True}), "kube-proxy"),
        (cluster(coreDNS={"image": "dns:1"}), cluster(coreDNS={"image": "dns:2"}), "CoreDNS"),
        ({}, cni(name="flannel", flannel={"extraArgs": ["--iface=eth1"]}), "Flannel"),
        ({}, cni(name="none"), "Flannel"),
        (
            document("KubeInlineManifestConfig", name="a", manifest="1"),
            document("KubeInlineManifestConfig", name="a", manifest="2"),
            "inline manifests",
        ),
        (document("KubeExternalManifestConfig", name="a", url="https://a/1"), {}, "extra manifests"),
        ({}, document("KubeProxyConfig", mode="ipvs"), "kube-proxy"),
        ({}, document("KubeCoreDNSConfig", enabled=False), "CoreDNS"),
    ],
)
def test_an_edit_to_existing_objects_gets_a_warning(before: Any, after: Any, name: str) -> None:
    (text,) = warnings(before, after)
    assert f"the change to {name}, because Talos never updates" in text


@pytest.mark.parametrize(
    ("before", "after"),
    [
        ({"machine": {"sysctls": {"a": "1"}}}, {"machine": {"sysctls": {"a": "2"}}}),
        (inline(a="1") | installer("v1.12.5"), inline(a="1") | installer("v1.12.6")),
        ({}, cluster(apiServer={"extraArgs": {"v": "2"}})),
        (inline(a="1"), append("1")),
        (inline(a="1", b="2"), inline(b="2", a="1")),
        # Talos does create what is missing.
        (inline(a="1"), inline(a="1", b="2")),
        ({}, cluster(extraManifests=["https://a/1"])),
        (cluster(proxy={"disabled": True}), {}),
        (cni(name="none"), cni(name="custom", urls=["https://a/1"])),
    ],
)
def test_other_edits_get_no_remark(before: Any, after: Any) -> None:
    assert warnings(before, after) == []


def test_workers_do_not_even_create_a_new_manifest() -> None:
    (text,) = warnings({}, inline(a="1"), control_plane=False)
    assert text.endswith("workers ignore bootstrap manifests")


def test_a_live_control_plane_is_compared_with_its_members() -> None:
    members = tuple(Member("v1.12.6", part("TalosConfig", talos(inline(a=each)))) for each in ("secret", "2"))
    (finding,) = found(successor(config=talos(inline(a="2")), members=members), RULE)
    assert "secret" not in finding.text
    assert "talosctl upgrade-k8s" in finding.remedy
    assert found(successor(config=talos(inline(a="2")), members=members[1:]), RULE) == []
