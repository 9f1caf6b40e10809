"""What `submit --replace` says about the host of a machine that is down, from the Machine's providerID alone."""

import json
import shlex

import pytest

from guards.core.wording.host_providers import describe_host_fate
from guards.kube.access import INFRA_GROUP
from guards.kube.capi.machines import read_provider_id
from guards.shared.values import Reference
from tests.support.gate.polls import make_poll, with_machine

WITHOUT_PROVIDER = {"metadata": {"annotations": {"cluster.x-k8s.io/paused": "lost"}, "finalizers": None}}


def fate(kind: str, provider_id: str, state: str = "off") -> tuple[str, ...]:
    poll = with_machine(
        make_poll(w=f"{state} new new"),
        "w-1",
        infrastructure_ref=Reference(INFRA_GROUP, kind, "infra-1"),
        provider_id=read_provider_id({"spec": {"providerID": provider_id}}),
    )
    return describe_host_fate(poll, poll.snapshot.find_machine("w-1"))


def patches(lines: tuple[str, ...]) -> list[tuple[str, object]]:
    """Return each command as its arguments before `--type merge`, and its patch."""
    commands = [shlex.split(line) for line in lines if line.startswith("  ")]
    assert all(words[0] == "kubectl" and words[-4:-1] == ["--type", "merge", "-p"] for words in commands)
    return [(" ".join(words[1:-4]), json.loads(words[-1])) for words in commands]


def bypass(kind: str) -> tuple[str, object]:
    return f"-n default patch {kind.lower()}.{INFRA_GROUP} infra-1", WITHOUT_PROVIDER


def test_sidero_server_is_withdrawn_and_its_machine_left_to_the_provider():
    lines = fate("MetalMachine", "sidero://s-1")
    assert "Server s-1" in lines[0]
    assert patches(lines) == [("patch server.metal.sidero.dev s-1", {"spec": {"accepted": False}})]


def test_metal3_host_loses_its_owner_before_that_can_be_deleted():
    lines = fate("Metal3Machine", "metal3://hosts/h-1/infra-1")
    retired = {"metadata": {"annotations": {"baremetalhost.metal3.io/paused": "lost"}, "ownerReferences": None}}
    assert "BareMetalHost h-1" in lines[0]
    assert patches(lines) == [("-n hosts patch baremetalhost.metal3.io h-1", retired), bypass("Metal3Machine")]


def test_tinkerbell_hardware_is_never_released_and_never_changed():
    lines = fate("TinkerbellMachine", "tinkerbell://hosts/h-1")
    assert "Hardware h-1" in lines[0]
    assert patches(lines) == [bypass("TinkerbellMachine")]


@pytest.mark.parametrize("kind", ["Metal3Machine", "TinkerbellMachine"])
def test_host_is_off_before_its_provider_is_bypassed(kind):
    text = "\n".join(fate(kind, ""))
    assert text.index("disconnect") < text.index("finalizers")


def test_etcd_is_checked_before_a_control_plane_host_is_touched():
    poll = make_poll(cp="off new new")
    assert "etcd" in describe_host_fate(poll, poll.snapshot.find_machine("cp-1"))[2]


@pytest.mark.parametrize("provider_id", ["", "sidero://--all", "sidero://a; rm b", "sidero://a/b", "other://s-1"])
def test_no_host_is_guessed_from_an_unusable_provider_id(provider_id):
    lines = fate("MetalMachine", provider_id)
    assert "MetalMachine infra-1" in lines[0]
    assert patches(lines) == []


def test_old_provider_id_of_metal3_names_no_host():
    assert patches(fate("Metal3Machine", "metal3://0b9e-uid")) == [bypass("Metal3Machine")]


def test_unknown_provider_gets_a_warning_and_no_command():
    lines = fate("HetznerBareMetalMachine", "hcloud://bm-1")
    assert "HetznerBareMetalMachine infra-1" in lines[0]
    assert patches(lines) == []


@pytest.mark.parametrize("state", ["off", "broken", "rebooting", "nodeless", "unbooted"])
def test_every_machine_without_a_ready_node_gets_the_advice(state):
    assert fate("MetalMachine", "sidero://s-1", state)


@pytest.mark.parametrize("state", ["new", "degraded", "unmet", "hostless", "stale", "off+stale"])
def test_nobody_is_told_to_pull_the_plug_of_a_host_that_may_work(state):
    assert fate("MetalMachine", "sidero://s-1", state) == ()
