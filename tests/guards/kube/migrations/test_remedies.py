"""A remedy that was stored as text gives the same advice as one that holds its run."""

import json

import pytest
from pydantic import TypeAdapter

from guards.kube.argo.hooks import parse_refusal
from guards.kube.migrations.remedies import migrate_remedies
from guards.shared.messages.remedies import Purpose, Remedy, Risk
from guards.shared.runs import RunKind

CLUSTER = "--cluster lab --cluster-namespace capi"
SUBMIT, STOP = f"capi-rollout submit {CLUSTER}", f"capi-rollout stop {CLUSTER}"
REMEDY = TypeAdapter(Remedy)


def opened(**stored) -> Remedy:
    stored = {"text": "start a run", "command": SUBMIT, "loss": "nothing", "purpose": "run", **stored}
    migrated = migrate_remedies({"causes": [{"remedies": [stored]}]})
    assert migrate_remedies(migrated) == migrated
    remedy = REMEDY.validate_json(json.dumps(migrated["causes"][0]["remedies"][0]), strict=True)
    assert REMEDY.validate_json(REMEDY.dump_json(remedy), strict=True) == remedy
    return remedy


@pytest.mark.parametrize(
    ("flags", "kind", "scope", "pools"),
    [
        ("", RunKind.ORDINARY, "", ()),
        (" --budget-scope scope --scope workers --acknowledge -n runs", RunKind.ORDINARY, "workers", ()),
        (" --pool control-plane --pool gpu", RunKind.ORDINARY, "", ("control-plane", "gpu")),
        (" --scope workers --repair", RunKind.REPAIR, "workers", ()),
        (" --replace w-1", RunKind.REPLACE, "", ()),
    ],
)
def test_submit_becomes_the_run_that_prints_the_same(flags, kind, scope, pools):
    remedy = opened(command=SUBMIT + flags)
    assert (remedy.run.kind, remedy.run.scope, remedy.run.pools) == (kind, scope, pools)
    assert remedy.command == SUBMIT + flags


@pytest.mark.parametrize(
    "flags", ["--machine w-1 --machine w-2", "--scope workers --repair --machine w-1", "--replace w-1 --machine w-1"]
)
def test_command_that_named_machines_replaces_the_first_and_says_that_it_can_lose_data(flags):
    remedy = opened(command=f"{SUBMIT} {flags} -n runs", loss="safeguards")
    assert (remedy.command, remedy.loss) == (f"{SUBMIT} --replace w-1 --data-exists-elsewhere -n runs", Risk.DATA)


@pytest.mark.parametrize(
    "fields",
    [
        {"kind": "retry", "machines": ["w-1", "w-2"], "pools": ["gpu"]},
        {"kind": "repair", "machines": ["w-1"], "scope": "workers"},
        {"kind": "replace", "machines": ["w-1"], "replaced_machine": "w-1"},
    ],
)
def test_stored_run_that_named_machines_replaces_the_first(fields):
    stored = {"text": "replace it", "action": {"cluster": "lab", "namespace": "capi", **fields}, "loss": "data"}
    (migrated,) = migrate_remedies({"remedies": [stored]})["remedies"]
    remedy = REMEDY.validate_json(json.dumps(migrated), strict=True)
    assert remedy.command == f"{SUBMIT} --replace w-1 --data-exists-elsewhere"


@pytest.mark.parametrize("command", ["", "kubectl get nodes", STOP, f"{SUBMIT} --unheard-of"])
def test_other_command_stays_as_it_is(command):
    assert opened(command=command).action == command


def test_warning_of_a_stop_leaves_the_text_and_is_printed_again():
    text = "start a run, which ends the stop and rolls out Pool a, Pool b, Pool c and 2 more"
    remedy = opened(text=text)
    assert (remedy.text, remedy.last_step.text) == ("start a run", text)


@pytest.mark.parametrize(
    ("text", "purpose"),
    [
        ("continue the rollout", Purpose.CONTINUE),
        ("end the stop and continue the rollout", Purpose.CONTINUE),
        ("start a run", Purpose.RUN),
    ],
)
def test_run_that_continues_the_rollout_is_recognized(text, purpose):
    assert opened(text=text).purpose is purpose


@pytest.mark.parametrize(("command", "stops"), [(STOP, True), (f"{STOP} --after-machine", False), ("", False)])
def test_step_that_stops_the_run_is_recognized(command, stops):
    (step,) = opened(first=[{"text": "first", "command": command}]).first
    assert (step.command, step.stops_the_run) == (command, stops)


def test_refusal_of_a_hook_keeps_its_commands():
    remedy = {"text": "look", "command": "ceph -s", "first": [{"text": "log in", "command": "kubectl exec"}]}
    refusal = parse_refusal(json.dumps({"cause": "no disk", "remedies": [remedy]}))
    assert refusal.remedies[0].commands == ("kubectl exec", "ceph -s")
