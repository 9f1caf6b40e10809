"""The rules for the Talos configuration, and that the real talosctl agrees with those that predict its verdict."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from guards.judge.findings import RuleLevel
from guards.judge.rules import judge
from guards.judge.successor import NO_LOCATION, Capabilities, ConfigObject, Successor
from guards.judge.talos import validation
from guards.judge.talos.releases import find_provider_releases, find_provider_talos
from guards.judge.talos.rendering import render_config
from guards.judge.talos.rules import RULES
from guards.shared.located import to_node
from guards.shared.versions import Version
from guards.talos.talosctl import talosctl_session
from tests.support.talos.samples import (
    ARGUMENTS,
    DISK,
    FAILING,
    HEALTHY,
    LINK,
    NAMED,
    SECRET,
    Spec,
    document,
    file,
    operations,
    strategic,
)

SIDERO = "MetalMachineTemplate"
JSON_DISK = operations(("replace", "/machine/install/disk", "/dev/sda"))


def part(kind: str, spec: Spec, name: str = "a") -> ConfigObject:
    return ConfigObject(kind, name, to_node(spec, NO_LOCATION))


def machine(
    spec: Spec, kind: str = SIDERO, of_class: Spec | None = None, servers: list[Spec] | None = None, **more: Any
) -> Successor:
    return Successor(
        part("MachineDeployment", {}),
        False,
        to_node("v1.34.1", NO_LOCATION),
        "TalosConfig",
        part("TalosConfigTemplate", spec),
        kind,
        part(kind, {"serverClassRef": {"name": "a"}}),
        None if of_class is None else part("ServerClass", of_class),
        servers and tuple(part("Server", each, f"s{number}") for number, each in enumerate(servers)),
        **more,
    )


def said(successor: Successor, level: RuleLevel = RuleLevel.ERROR) -> list[tuple[str, str]]:
    """Return the rule and the object of each finding of one level."""
    found = list(judge(successor, RULES))
    assert not any(SECRET in each.text for _, each in found)
    return [(rule.name, str(each.config_object)) for rule, each in found if each.level is level]


def rules(successor: Successor, level: RuleLevel = RuleLevel.ERROR) -> list[str]:
    return [rule for rule, _ in said(successor, level)]


@pytest.fixture
def real(tool: Callable[[str], str]) -> Iterator[Capabilities]:
    with talosctl_session(Path(tool("talosctl"))) as program:
        yield Capabilities(get_talosctl=lambda: program)


@pytest.mark.parametrize("rule", FAILING)
def test_known_fault_is_refused_without_talosctl(rule: str) -> None:
    assert said(machine(FAILING[rule])) == [(rule, "TalosConfigTemplate a")]


@pytest.mark.parametrize("case", HEALTHY)
def test_healthy_configuration_is_neither_refused_nor_warned_about(case: str) -> None:
    assert rules(machine(HEALTHY[case])) == rules(machine(HEALTHY[case]), RuleLevel.WARNING) == []


@pytest.mark.thorough
def test_talosctl_agrees_with_the_built_in_rules(real: Capabilities) -> None:
    def verdict(spec: Spec) -> list[RuleLevel]:
        successor = machine(spec, capabilities=real)
        return [each.level for each in validation.validate_with_talosctl(successor, render_config(successor))]

    assert {case: verdict(spec) for case, spec in HEALTHY.items()} == {case: [] for case in HEALTHY}
    unseen = ("unusable_spec", "unwritable_file", "retired_installer")
    predicted = [spec for rule, spec in FAILING.items() if rule not in unseen]
    predicted += [NAMED, strategic(""), strategic(document("HostnameConfig", "auto: stable"), talos="v1.11")]
    predicted += [
        strategic(
            "machine: {network: {nameservers: [1.1.1.1]}}",
            document("ResolverConfig", "nameservers: [{address: 1.1.1.1}]"),
        )
    ]
    for spec in predicted:
        assert (verdict(spec), len(rules(machine(spec)))) == ([RuleLevel.ERROR], 1), spec


@pytest.mark.thorough
@pytest.mark.parametrize("kind", ["Metal3MachineTemplate", "AWSMachineTemplate", ""])
def test_rule_of_metal_mode_only_warns_where_the_platform_is_unknown(kind: str, real: Capabilities) -> None:
    successor = machine(strategic(ARGUMENTS), kind, capabilities=real)
    assert (rules(successor), rules(successor, RuleLevel.WARNING)) == ([], ["kernel_arguments"])


@pytest.mark.parametrize("kind", [SIDERO, "DevMachineTemplate"])
def test_kernel_arguments_are_refused_on_metal(kind: str) -> None:
    assert rules(machine(strategic(ARGUMENTS), kind)) == ["kernel_arguments"]


@pytest.mark.parametrize(
    ("verb", "path", "level"),
    [
        ("create", "/variant/a", RuleLevel.ERROR),
        ("create", "/etc/cri/conf.d/30-other.part", RuleLevel.ERROR),
        ("create", "/etc/kubernetes/manifests/below/a.yaml", RuleLevel.ERROR),
        ("''", "/var/a", RuleLevel.ERROR),
        ("overwrite", "/var/a", RuleLevel.WARNING),
    ],
)
def test_file_that_talos_cannot_write_is_reported_on_any_platform(verb: str, path: str, level: RuleLevel) -> None:
    assert rules(machine(strategic(file(verb, path)), "AWSMachineTemplate"), level) == ["unwritable_file"]


@pytest.mark.parametrize(
    ("spec", "provider", "expected"),
    [
        (NAMED, None, ["conflicting_documents"]),
        (NAMED, Version(1, 12), ["conflicting_documents"]),
        (NAMED, Version(1, 11), []),
        (strategic(**NAMED), Version(1, 11), []),
        (JSON_DISK | {"talosVersion": "v1.12"}, Version(1, 11), []),
        (JSON_DISK | {"talosVersion": "v1.12"}, Version(1, 12), ["json6902_on_several_documents"]),
        (strategic(LINK, talos="v1.11"), Version(1, 11), ["too_new_for_the_provider"]),
        (strategic(LINK, talos="v1.11"), Version(1, 12), []),
        (strategic("machine: {install: {grubUseUKICmdline: false}}"), Version(1, 11), ["too_new_for_the_provider"]),
    ],
)
def test_rendering_follows_the_talos_that_the_provider_is_built_on(spec: Spec, provider: Any, expected: list) -> None:
    assert rules(machine(spec, provider_talos_version=provider)) == expected


def test_unknown_provider_is_not_checked_where_it_matters() -> None:
    cautious = machine(NAMED, capabilities=Capabilities(assumes_tested_provider=False))
    assert rules(cautious) == []
    with_defaults = (cautious, machine(NAMED), machine(strategic(LINK)))
    for successor, matters in (*((each, True) for each in with_defaults), (machine(strategic(DISK)), False)):
        assert ("too_new_for_the_provider" in rules(successor, RuleLevel.NOT_CHECKED)) is matters


@pytest.mark.parametrize(
    ("tag", "talos"), [("v0.6.10", (1, 11)), ("v0.6.12@sha256:0", (1, 13)), ("v0.9.0", None), ("latest", None)]
)
def test_provider_is_known_by_its_tag(tag: str, talos: Any) -> None:
    images = [f"mirror:5000/siderolabs/cluster-api-talos-controller:{tag}", "example.org/proxy:v0.6.5"]
    assert find_provider_talos(find_provider_releases(images)) == talos


@pytest.mark.parametrize(
    ("owner", "tag", "talos"),
    [
        ("siderolabs", "v0.6.13", (1, 14)),
        ("siderolabs", "v0.7.0", (1, 15)),
        ("sidero-community", "v0.7.0", (1, 13)),
        ("sidero-community", "v0.13.0", (1, 14)),
        ("siderolabs", "v0.7.1", None),  # only the community has released that number
        ("sidero-community", "v0.99.0", None),
    ],
)
def test_one_bootstrap_provider_is_never_taken_for_the_other(owner: str, tag: str, talos: Any) -> None:
    assert find_provider_talos(find_provider_releases([f"ghcr.io/{owner}/cluster-api-talos-controller:{tag}"])) == talos


@pytest.mark.parametrize(
    ("spec", "of_class", "servers", "expected"),
    [
        (strategic(), JSON_DISK, [{}], [("json6902_on_several_documents", "ServerClass a")]),
        (strategic(DISK), {}, [{}, JSON_DISK], [("json6902_on_several_documents", "Server s1")]),
        (strategic(talos="v1.11"), JSON_DISK, [JSON_DISK], []),
        (strategic(), {}, [{}, {}], [("no_install_disk", "TalosConfigTemplate a")]),
        (strategic(), {}, [strategic(DISK), {}], [("no_install_disk", "Server s1")]),
        (strategic(), strategic("machine: {install: {diskSelector: {type: ssd}}}"), [{}], []),
        (
            strategic(DISK, talos="v1.11"),
            operations(("add", "/machine/install", {"wipe": True})),
            [{}],
            [("no_install_disk", "TalosConfigTemplate a")],
        ),
        (strategic(DISK, ARGUMENTS), {}, [strategic("machine: {install: {grubUseUKICmdline: false}}")], []),
        (
            strategic(DISK, ARGUMENTS, talos="v1.11"),
            {},
            [{}, strategic("machine: {install: {grubUseUKICmdline: true}}")],
            [("kernel_arguments", "Server s1")],
        ),
    ],
)
def test_patches_of_sidero_come_last(spec: Spec, of_class: Spec, servers: list[Spec], expected: list) -> None:
    assert said(machine(spec, SIDERO, of_class, servers)) == expected


@pytest.mark.parametrize(("of_class", "servers"), [(None, None), ({}, None), (None, [{}])])
def test_missing_disk_is_not_checked_while_an_unseen_patch_may_set_it(of_class: Any, servers: Any) -> None:
    successor = machine(strategic(), SIDERO, of_class, servers)
    assert (rules(successor), rules(successor, RuleLevel.NOT_CHECKED)) == (
        [],
        ["no_install_disk", "unseen_sidero_patches"],
    )


def test_other_providers_need_no_disk_but_dropping_it_is_a_warning() -> None:
    assert list(judge(machine(strategic(), "AWSMachineTemplate"), RULES)) == []
    dropped = machine(operations(("add", "/machine/install", {"wipe": True})), "Metal3MachineTemplate")
    assert (rules(dropped), rules(dropped, RuleLevel.WARNING)) == ([], ["no_install_disk"])


@pytest.mark.thorough
def test_talosctl_validates_a_limited_number_of_servers(real: Capabilities, monkeypatch: pytest.MonkeyPatch) -> None:
    monkeypatch.setattr(validation, "MAX_SERVER_PATCH_SETS", 2)
    bad = [strategic(f"machine: {{install: {{wipe: {SECRET}{number}}}}}") for number in (0, 0, 1, 2)]
    successor = machine(strategic(DISK), SIDERO, {}, bad, capabilities=real)
    assert said(successor) == [("rejected_by_talosctl", f"Server s{number}") for number in range(3)]
    assert said(successor, RuleLevel.NOT_CHECKED) == [("rejected_by_talosctl", "Server s3")]


@pytest.mark.thorough
@pytest.mark.parametrize("unfinished", [True, False])
def test_placeholder_is_not_validated_in_git_but_is_refused_in_the_cluster(
    unfinished: bool, real: Capabilities
) -> None:
    spec = strategic("machine: {kubelet: {nodeIP: {validSubnets: ['${SUBNET}']}}}")
    successor = machine(
        spec, capabilities=Capabilities(get_talosctl=real.get_talosctl, may_have_placeholders=unfinished)
    )
    assert rules(successor) == ([] if unfinished else ["rejected_by_talosctl"])
