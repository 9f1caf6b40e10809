"""Tests of the `talos-config` precondition, which validates each pool's Talos patches, using the real talosctl."""

from collections.abc import Callable, Iterator
from pathlib import Path
from typing import Any

import pytest

from guards.core.outcomes import Status
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.context import ProbeTools
from guards.shared.preconditions import Probe
from guards.talos.talosctl import TALOSCTL_ENV_VAR
from tests.support.probes.talos_config import context, evaluated, script
from tests.support.status.world import parameters, poller, world
from workflows.plan.preconditions import evaluate_preconditions

PLANTED = "hunter"
"""A fake secret that must never appear in messages.

It looks like a field name, and is short enough for a YAML error to quote it in full.
"""


@pytest.fixture
def real(tool: Callable[[str], str]) -> Path:
    return Path(tool("talosctl"))


def strategic(*patches: str, **more: Any) -> Object:
    return {"strategicPatches": list(patches), **more}


def operations(*each: tuple[str, str, Any], **more: Any) -> Object:
    return {"configPatches": [{"op": op, "path": path, "value": value} for op, path, value in each], **more}


FINE = f"machine: {{env: {{TOKEN: {PLANTED}}}}}"
HEALTHY = {
    "no patch": {},
    "the disk as Sidero's manual sets it": operations(("replace", "/machine/install/disk", "/dev/sda")),
    "an empty patch on one document": strategic("# nothing"),
    "a copy of a generated value": {
        "configPatches": [{"op": "copy", "from": "/cluster/clusterName", "path": "/machine/install/disk"}]
    },
    "an anchor that is defined twice": strategic("machine: {env: {A: &a x, B: &a y, C: *a}}"),
    "JSON6902 before a second document": operations(
        ("add", "/machine/network/interfaces", [{"interface": "eth0", "dhcp": True}]),
        ("replace", "/cluster/network/podSubnets/1", "fd00:20::/56"),
        ("add", "/machine/env", {"A": "\U0001f600"}),
        **strategic("{apiVersion: v1alpha1, kind: WatchdogTimerConfig, device: /dev/watchdog0}"),
    ),
    "a later patch corrects an earlier one": strategic("machine: {type: x}", "machine: {type: worker}"),
    "hostname as a field": operations(
        ("remove", "/machine/network/hostname", None), hostname={"source": "MachineName"}
    ),
    "hostname as a document": {"talosVersion": "v1.12.1", "hostname": {"source": "MachineName"}},
    "the old name of the worker type": strategic(FINE, generateType="join"),
}
INVALID = {
    "strategicPatches[1]: unknown key machine.instal;": strategic(FINE, f"machine: {{instal: {{{PLANTED}: a}}}}", FINE),
    "unknown key machine.network.interfaces.dchp;": strategic(
        f"machine: {{network: {{interfaces: [{{interface: a}}, {{dchp: {PLANTED}}}]}}}}"
    ),
    "unknown key machine.*;": strategic(f"machine: {{token: a,{PLANTED}}}"),
    "unknown key cluster.*;": strategic(f"cluster: {{token:{PLANTED}: a}}"),
    "unknown key devise in WatchdogTimerConfig": strategic(
        f"{{apiVersion: v1alpha1, kind: WatchdogTimerConfig, devise: {PLANTED}}}"
    ),
    "unknown kind": strategic(f"{{apiVersion: v1alpha1, kind: {PLANTED}}}"),
    "wrong type": strategic(f"machine: {{install: {{wipe: {PLANTED}}}}}"),
    "is not YAML": strategic(f"machine: *{PLANTED}"),
    "machine.type is invalid": strategic(f"machine: {{type: {PLANTED}}}"),
    "validSubnets is invalid": strategic(f"machine: {{kubelet: {{nodeIP: {{validSubnets: [{PLANTED}]}}}}}}"),
    "a setting is invalid": strategic(f"cluster: {{network: {{dnsDomain: '{PLANTED} !'}}}}"),
    "only a control plane": strategic(f"cluster: {{etcd: {{extraArgs: {{a: {PLANTED}}}}}}}"),
    "configPatches[1]: unknown key machine.instal;": operations(
        ("add", "/debug", True), ("add", "/machine/instal", PLANTED), **strategic(FINE)
    ),
    "configPatches[0]: a JSON6902 operation": operations(("add", f"/machine/{PLANTED}/a", PLANTED)),
    "rejects configPatches[0]: a JSON6902": operations(("remove", "/machine/install/disk", None)),
    "a disk selector is missing or invalid": strategic(
        f"machine: {{install: {{diskSelector: {{type: ssd, name: {PLANTED}}}}}}}"
    ),
    "configPatches[0]: JSON6902 cannot": operations(("add", "/machine/token", PLANTED), talosVersion="v1.12"),
    "conflicts with the HostnameConfig": strategic(
        f"machine: {{network: {{hostname: {PLANTED}}}}}", talosVersion="v1.12"
    ),
    "data: unknown key machine.tokn;": strategic(
        FINE, generateType="none", data=f"version: v1alpha1\nmachine: {{tokn: {PLANTED}}}"
    ),
}


@pytest.mark.thorough
@pytest.mark.parametrize("case", HEALTHY)
def test_valid_talos_configuration_passes_the_precondition(real: Path, case: str) -> None:
    assert evaluated(context(real, **HEALTHY[case])) == []


@pytest.mark.thorough
@pytest.mark.parametrize("expected", INVALID)
def test_invalid_patch_fails_the_precondition_without_leaking_config_values(
    real: Path, expected: str, tmp_path: Path, capfd: pytest.CaptureFixture[str]
) -> None:
    recording = script(tmp_path, f'echo "$@" >> {tmp_path}/argv; exec {real} "$@"')
    (tmp_path / "argv").touch()
    found = context(recording, **INVALID[expected])
    (outcome,) = evaluated(found)
    assert (outcome.rule, outcome.status) == ("talos-config", Status.FAILED)
    assert outcome.message.startswith(f"TalosConfigTemplate {outcome.object_name}: ")
    assert expected in outcome.message
    assert PLANTED not in f"{outcome}{capfd.readouterr()}{(tmp_path / 'argv').read_text()}"


@pytest.mark.thorough
@pytest.mark.parametrize("provider", ["talos", "talos-community"])
def test_control_plane_patches_are_validated_against_a_control_plane_machine_config(real: Path, provider: str) -> None:
    etcd = "cluster: {etcd: {extraArgs: {a: b}}}"
    assert evaluated(context(real, provider, **strategic(etcd)), Scope.CONTROL_PLANE) == []
    (outcome,) = evaluated(context(real, provider, **strategic("machine: {instal: a}")), Scope.CONTROL_PLANE)
    assert (outcome.pool_reference, outcome.status) == (f"TalosControlPlane {outcome.object_name}", Status.FAILED)


@pytest.mark.thorough
@pytest.mark.parametrize(
    ("spec", "statuses"),
    [
        (strategic("machine: {time: {fresh: a}}", talosVersion="v1.13"), [Status.UNKNOWN, Status.UNKNOWN]),
        (
            strategic("machine: {install: {fresh: a, image: example.org/installer/0a:v1.99.0}}"),
            [Status.SKIPPED, Status.UNKNOWN],  # the tables lack that version
        ),
        (strategic("machine: {install: {wipe: 3}}", talosVersion="v1.13"), [Status.FAILED, Status.UNKNOWN]),
        (operations(("test", "/cluster/clusterName", "homelab")), [Status.SKIPPED]),
    ],
)
def test_talos_config_precondition_fails_for_a_type_error_but_not_for_a_key_of_a_newer_talos_version(
    real: Path, spec: Object, statuses: list[Status]
) -> None:
    assert [each.status for each in evaluated(context(real, **spec))] == statuses


@pytest.mark.thorough
@pytest.mark.parametrize("scope", [Scope.CONTROL_PLANE, Scope.WORKERS])
def test_talosctl_that_is_older_than_talos_version_holds_the_pool_and_names_the_tag(real: Path, scope: Scope) -> None:
    (outcome,) = evaluated(context(real, **strategic(FINE, talosVersion="v1.13")), scope)
    assert (outcome.rule, outcome.status) == ("talos-config", Status.UNKNOWN)
    assert "talosctl: {tag: v1.13.0}" in outcome.remedies[0].text


@pytest.mark.thorough
def test_talosctl_validation_result_is_cached_until_the_configuration_changes(real: Path) -> None:
    first = context(real, **strategic(FINE))
    assert evaluated(first) == []
    same, other = context(None, **strategic(FINE)), context(None, **strategic(FINE, FINE))
    same.process_cache = other.process_cache = first.process_cache
    assert evaluated(same) == []
    assert [each.status for each in evaluated(other)] == [Status.UNKNOWN]


def broken() -> Iterator[str]:
    yield "exit 1"
    for failure in (
        f"echo panic: {PLANTED} >&2; exit 2",
        "kill -9 $$",
        "echo write patched.yaml: no space left on device >&2; exit 1",
    ):
        yield f'case "$*" in version*) echo v1.12.6;; *--patch=*) {failure};; esac'
    yield 'case "$1" in version) echo v1.12.6;; validate) echo unknown flag >&2; exit 1;; esac'


@pytest.mark.parametrize("body", [None, *broken()])
@pytest.mark.thorough
def test_missing_or_broken_talosctl_gives_status_unknown_and_validation_is_retried(
    body: str | None, tmp_path: Path
) -> None:
    found = context(script(tmp_path, body) if body else None, **strategic(FINE))
    (outcome,) = evaluated(found)
    assert outcome.status is Status.UNKNOWN
    assert PLANTED not in outcome.message
    found.tools = ProbeTools(talosctl=lambda: script(tmp_path, "echo v1.12.6"))
    assert evaluated(found) == []


@pytest.mark.parametrize("spec", [{"generateType": "none"}, {"generateType": "wroker"}, {"talosVersion": "latest"}])
def test_invalid_generate_type_or_talos_version_fails_the_precondition_without_talosctl(spec: Object) -> None:
    assert Status.FAILED in [each.status for each in evaluated(context(None, **spec))]


@pytest.mark.thorough
def test_plan_evaluates_the_talos_config_precondition_only_if_talosctl_is_installed_locally(
    tmp_path: Path, monkeypatch: pytest.MonkeyPatch
) -> None:
    simulation = world("healthy")
    snapshot = poller(simulation).poll()
    assert (
        Probe.TALOSCTL
        not in evaluate_preconditions(simulation, parameters(), snapshot, applied=False).probe_results.outcomes_by_probe
    )
    monkeypatch.setenv(TALOSCTL_ENV_VAR, str(script(tmp_path, "echo v1.2.3; [ $1 = version ]")))
    outcomes = evaluate_preconditions(
        simulation, parameters(), snapshot, applied=False
    ).probe_results.outcomes_by_probe[Probe.TALOSCTL]
    assert {each.status for each in outcomes} == {Status.UNKNOWN, Status.SKIPPED}  # the provider is not seen


@pytest.mark.thorough
@pytest.mark.parametrize(("subnet", "blamed"), [("10.0.0.0/8", []), ("none", ["strategicPatches[0]"])])
def test_warning_of_talosctl_neither_rejects_a_patch_nor_draws_the_blame(
    subnet: str, blamed: list[str], real: Path
) -> None:
    subnets = f"machine: {{kubelet: {{nodeIP: {{validSubnets: [{subnet}]}}}}}}"
    bond = "{apiVersion: v1alpha1, kind: BondConfig, name: bond0, links: [eth0, eth1], bondMode: 802.3ad}"
    outcomes = evaluated(context(real, **strategic(subnets, bond, talosVersion="v1.12")))
    holds = [each.message for each in outcomes if each.status is not Status.SKIPPED]
    for message, patch in zip(holds, blamed, strict=True):
        assert f"rejects {patch}" in message


@pytest.mark.thorough
def test_default_talos_version_of_an_unseen_provider_is_not_checked(real: Path) -> None:
    assert [each.status for each in evaluated(context(real, talosVersion=""))] == [Status.SKIPPED]
