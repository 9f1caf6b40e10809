"""The warnings about edits that new Talos machines do not apply, and about add-ons that they install everywhere."""

from typing import Any

import pytest
import yaml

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


# Add-ons that are turned on

NO_FLANNEL = document("KubeFlannelCNIConfig", **{"$patch": "delete"})
FLANNEL = document("KubeFlannelCNIConfig", backendType="vxlan")
NETWORK = document("KubeNetworkConfig", dnsDomain="cluster.local")
NO_PROXY = document("KubeProxyConfig", enabled=False)
OWN_CNI = cluster(network={"cni": {"name": "none"}}, proxy={"disabled": True})


def recent(*patches: Any) -> dict:
    return talos(*patches, contract="v1.14")


def operation(verb: str, path: str, **fields: Any) -> dict:
    return {"op": verb, "path": f"/cluster/{path}", **fields}


def whole(*documents: Any) -> dict:
    return {"generateType": "none", "data": yaml.safe_dump_all(documents)}


def remarks(before: dict, after: dict, rule: str = "addon_turned_on", **more: Any) -> list[str]:
    findings = found(successor(config=after, before_change=successor(config=before), **more), rule)
    assert all(each.level == "warning" for each in findings)
    return [each.text for each in findings]


TURNED_ON = {
    "a dropped patch": (talos(OWN_CNI), talos(), "kube-proxy and Flannel"),
    "another name": (talos(cni(name="none")), talos(cni(name="flannel")), "Flannel"),
    "a dropped custom CNI": (talos(cni(name="custom")), talos(), "Flannel"),
    "a switch": (talos(cluster(proxy={"disabled": True})), talos(cluster(proxy={"disabled": False})), "kube-proxy"),
    "a dropped switch": (talos(OWN_CNI), talos(cni(name="none"), cluster(proxy={"mode": "ipvs"})), "kube-proxy"),
    "a later patch": (talos(OWN_CNI), talos(OWN_CNI, cluster(proxy={"$patch": "delete"})), "kube-proxy"),
    "a JSON patch": (talos(OWN_CNI), talos(OWN_CNI, [operation("remove", "network/cni")]), "Flannel"),
    "configPatches": (talos(configPatches=[operation("add", "proxy/disabled", value=True)]), talos(), "kube-proxy"),
    "a whole configuration": (whole(OWN_CNI), whole(cni(name="flannel")), "kube-proxy and Flannel"),
    "a dropped deletion": (recent(NO_FLANNEL), recent(), "Flannel"),
    "the same beside other settings": (recent(NETWORK, NO_FLANNEL), recent(NETWORK), "Flannel"),
    "a document after its deletion": (recent(NO_FLANNEL), recent(NO_FLANNEL, FLANNEL), "Flannel"),
    "a new document": (whole(NETWORK), whole(NETWORK, FLANNEL), "Flannel"),
    "a dropped document": (recent(NO_PROXY), recent(), "kube-proxy"),
    "a document's switch": (recent(NO_PROXY), recent(document("KubeProxyConfig", enabled=True)), "kube-proxy"),
    "a deleted document": (recent(NO_PROXY), recent(document("KubeProxyConfig", **{"$patch": "delete"})), "kube-proxy"),
    "half a migration": (talos(OWN_CNI), recent(NETWORK, NO_PROXY), "Flannel"),
    "a talosVersion that generates it": (talos(NETWORK, contract="v1.13"), recent(NETWORK), "Flannel"),
    "CoreDNS": (talos(cluster(coreDNS={"disabled": True})), talos(), "CoreDNS"),
}


@pytest.mark.parametrize("case", TURNED_ON)
def test_an_addon_that_is_turned_on_gets_a_warning_and_so_does_the_opposite(case: str) -> None:
    off, on, names = TURNED_ON[case]
    (text,) = remarks(off, on)
    assert f"turns on {names}, which" in text
    assert remarks(off, on, RULE) == []

    assert remarks(on, off) == []
    (opposite,) = remarks(on, off, RULE)
    assert f"{names}, because Talos never updates" in opposite


@pytest.mark.parametrize(
    ("before", "after"),
    [
        (talos(OWN_CNI), talos(OWN_CNI, installer("v1.12.6"))),
        (talos(cni(name="none")), talos(cni(name="custom"))),
        (talos(OWN_CNI), recent(NO_FLANNEL, NO_PROXY)),
        (talos(OWN_CNI), talos(NETWORK, NO_PROXY, contract="v1.13")),
        (whole(OWN_CNI), whole(NETWORK, NO_PROXY)),
        (talos(), recent()),
    ],
)
def test_an_addon_that_stays_on_or_off_in_another_form_gets_no_remark(before: dict, after: dict) -> None:
    for rule in ("addon_turned_on", RULE):
        assert remarks(before, after, rule) == remarks(after, before, rule) == []


def test_a_placeholder_turns_nothing_on() -> None:
    variables = talos(cluster(network={"cni": {"name": "${CNI}"}}, proxy={"disabled": "${NO_PROXY}"}))
    assert remarks(talos(OWN_CNI), variables) == remarks(variables, talos()) == []


def test_a_patch_that_cannot_be_read_may_keep_it_off() -> None:
    (text,) = remarks(talos(OWN_CNI), talos("${PATCH}"))
    assert "may turn on" in text


def test_workers_install_no_addon() -> None:
    assert remarks(talos(OWN_CNI), talos(), control_plane=False) == []


def test_another_server_class_can_lack_the_patch() -> None:
    before = successor(config=talos(), server_class=part("ServerClass", talos(OWN_CNI)))
    for server_class, count in ((part("ServerClass", {}), 1), (before.server_class, 0), (None, 0)):
        after = successor(config=talos(), server_class=server_class, before_change=before)
        assert len(found(after, "addon_turned_on")) == count


def test_a_live_control_plane_turns_on_what_a_member_has_off() -> None:
    members = tuple(Member("v1.12.6", part("TalosConfig", each)) for each in (talos(OWN_CNI), talos()))
    assert len(found(successor(config=talos(), members=members), "addon_turned_on")) == 1
    assert found(successor(config=talos(), members=members[1:]), "addon_turned_on") == []
