"""Tests of what a config file may omit: the kinds of machine, whether hosts are checked, and talosctl's tag."""

from typing import Any

import pytest
from pydantic import ValidationError

from guards.kube.access import INFRA_GROUP, METAL3_GROUP, SIDERO_GROUP
from guards.shared.preconditions import Probe, parse_preconditions
from workflows.manifests.argo.talosctl import sidecar_image
from workflows.manifests.checks import precondition_rules_by_namespace
from workflows.site import Cluster, Image, Site

TESTED = "ghcr.io/siderolabs/talosctl:v1.12.6"


def site_with(cluster: dict[str, Any] | None = None, **keys: Any) -> Site:
    image = {"name": "registry.lab/guards", "tag": "1"}
    return Site.model_validate({"image": image, "clusters": [{"name": "homelab", **(cluster or {})}], **keys})


def on(kind: str) -> dict[str, Any]:
    return {"infrastructure": {"version": "v1", "machines": kind, "templates": f"{kind}Template"}}


def probes(site: Site) -> set[Probe]:
    return set(parse_preconditions(site.parameters_of("default", "homelab")["preconditions"]).probes)


def listable(site: Site) -> set[tuple[str, str]]:
    rules = [rule for rules in precondition_rules_by_namespace(site).values() for rule in rules]
    return {(rule.group, resource) for rule in rules for resource in rule.resources}


def test_a_site_with_only_an_image_and_a_name_may_read_the_known_kinds() -> None:
    site = Site(image=Image(name="registry.lab/guards", tag="1"), clusters=(Cluster(name="homelab"),))
    known = {"MetalMachine", "Metal3Machine", "TinkerbellMachine", "DevMachine", "DockerMachine"}
    assert {kind.name for kind in site.infrastructure_in("default")} == known
    assert {(INFRA_GROUP, f"{kind.lower()}templates") for kind in known} <= listable(site)


def test_named_kinds_replace_the_known_ones() -> None:
    assert [kind.name for kind in site_with(on("ProxmoxMachine")).infrastructure_in("default")] == ["ProxmoxMachine"]


def test_generated_pools_never_guess_the_kind_of_their_machines() -> None:
    pool = {"replicas": 3, "version": "v1.35.0", "talosVersion": "v1.12", "machineTemplate": "metal"}
    cluster = {"overlay": "homelab", "controlPlane": {"name": "cp", **pool}, "workers": [{"name": "w", **pool}]}
    with pytest.raises(ValidationError, match="an overlay needs infrastructure"):
        site_with(cluster)
    assert site_with(cluster | on("MetalMachine")).clusters[0].overlay == "homelab"


@pytest.mark.parametrize(
    ("cluster", "preconditions", "host_groups"),
    [
        ({}, {}, {SIDERO_GROUP, METAL3_GROUP}),
        (on("MetalMachine"), {}, {SIDERO_GROUP}),
        (on("Metal3Machine"), {}, {METAL3_GROUP}),
        (on("DevMachine"), {}, set()),
        ({}, {"hosts": False}, set()),
        (on("MetalMachine"), {"hosts": False}, set()),
    ],
)
def test_hosts_are_checked_and_readable_wherever_the_kind_can_have_them(
    cluster: dict[str, Any], preconditions: dict[str, bool], host_groups: set[str]
) -> None:
    site = site_with(cluster, preconditions=preconditions)
    assert (Probe.HOSTS in probes(site)) is bool(host_groups)
    assert {group for group, resource in listable(site) if resource in ("servers", "baremetalhosts")} == host_groups


def test_omitted_kinds_allow_the_reboot_of_freed_hosts_but_do_not_claim_sidero() -> None:
    site = site_with(hosts={"rebootFreed": True})
    assert site.parameters_of("default", "homelab")["rebootFreed"] == "true"
    assert not site.clusters[0].uses_sidero


def pools(talos_version: str | None, *installers: str) -> dict[str, Any]:
    patches = [f"machine: {{install: {{image: '{image}'}}}}" for image in installers]
    return {"workers": [{"name": "w", "talosVersion": talos_version, "strategicPatches": patches}]}


@pytest.mark.parametrize(
    ("cluster", "tag"),
    [
        ({}, "v1.12.6"),
        (pools("v1.13"), "v1.13.0"),
        (pools("v1.13.2"), "v1.13.2"),
        (pools("v1.9"), "v1.12.6"),  # a contract often stays as it was while the machines are upgraded
        (pools("v1.9", "ghcr.io/siderolabs/installer:v1.11.5"), "v1.11.5"),
        (pools("v1.12", f"factory.talos.dev/metal-installer/{'a' * 64}:v1.13.4@sha256:{'b' * 64}"), "v1.13.4"),
        (pools("v1.13", "mirror.lab:5000/installer:v1.12.1"), "v1.13.0"),
        (pools(None, "ghcr.io/siderolabs/installer:v1.13.4", "ghcr.io/siderolabs/installer:v1.12.1"), "v1.12.1"),
        (pools(None, "registry.lab/installer:v7.0.1"), "v1.12.6"),  # its own numbers
        (pools(None, "registry.lab/os:v1.13.77"), "v1.12.6"),
    ],
)
def test_talosctl_tag_follows_the_pools(cluster: dict[str, Any], tag: str) -> None:
    assert sidecar_image(site_with(cluster)) == f"ghcr.io/siderolabs/talosctl:{tag}"


@pytest.mark.parametrize(
    ("setting", "image"),
    [
        (True, "ghcr.io/siderolabs/talosctl:v1.13.0"),
        ({"name": "mirror.lab/talosctl"}, "mirror.lab/talosctl:v1.13.0"),
        ({"tag": "v1.13.9"}, "ghcr.io/siderolabs/talosctl:v1.13.9"),
        (False, None),
    ],
)
def test_talosctl_setting_overrides_only_what_it_names(setting: object, image: str | None) -> None:
    site = site_with(pools("v1.13"), preconditions={"talosctl": setting})
    assert (sidecar_image(site), Probe.TALOSCTL in probes(site)) == (image, image is not None)


def test_a_digest_of_talosctl_needs_its_tag() -> None:
    with pytest.raises(ValidationError, match="set tag too"):
        site_with(preconditions={"talosctl": {"digest": f"sha256:{'a' * 64}"}})


@pytest.mark.parametrize(("provider", "image"), [("talos-community", TESTED), ("kubeadm", None), ("other", None)])
def test_only_talos_clusters_get_talosctl(provider: str, image: str | None) -> None:
    site = site_with(controlPlaneProvider=provider)
    assert (sidecar_image(site), Probe.TALOSCTL in probes(site)) == (image, image is not None)
