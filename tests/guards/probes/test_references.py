"""The `references` probe finds each template and Secret that a pool refers to."""

from dataclasses import replace

import pytest

from guards.core.advice.reports.gate_summary import report_gate_state
from guards.core.advice.reports.unchecked import unchecked_preconditions
from guards.core.gate.preconditions.unmet import reasons_not_to_start
from guards.core.outcomes import PreconditionOutcome, Status
from guards.core.poll import Poll
from guards.kube.errors import Unreachable
from guards.probes.context import ProbeTools
from guards.probes.prober import Prober
from guards.shared.preconditions import Probe
from tests.support.gate.polls import cases
from tests.support.kube import wire
from tests.support.kube.kubeadm import OLD, Kubeadm, permitted
from tests.support.probes.served import ServesReferences

CP, WORKERS = "KubeadmControlPlane homelab-cp", "MachineDeployment homelab-workers"
METAL3, BOOTSTRAP, DATA = "Metal3MachineTemplate", "KubeadmConfigTemplate", "Metal3DataTemplate"
PASSWORD = "hunter2-do-not-print"


class Metal3(ServesReferences, Kubeadm):
    """A fake Metal3 kubeadm cluster with both pools outdated.

    The control plane uses the template `m`; the workers use `big` and `workers-2`.
    """

    def __init__(self, api: str) -> None:
        super().__init__(api)
        self.outdate()
        self.roll_workers(OLD)
        self.machine = self.workers["spec"]["template"]["spec"]
        self.machine["infrastructureRef"] = wire.reference(api, wire.INFRASTRUCTURE, METAL3, "big")
        for key in ((METAL3, "m"), (METAL3, "big"), (BOOTSTRAP, "workers-2")):
            self.templates[key] = {"template": {"spec": {}}}
        self.kcp["spec"]["kubeadmConfigSpec"] = {}
        self.home = self.poll().snapshot.cluster.namespace

    def spec(self, kind: str, name: str) -> dict:
        return self.templates[kind, name]["template"]["spec"]

    def probed(self, **parameters: str) -> Poll:
        poll = self.poll(preconditions="references", **parameters)
        prober = Prober(self.port, poll.parameters, {Probe.REFERENCES: ""}, ProbeTools())
        return replace(poll, snapshot=prober.with_results(poll.snapshot, fresh=True))

    def outcomes(self) -> tuple[PreconditionOutcome, ...]:
        return self.probed().snapshot.probe_results.outcomes_by_probe[Probe.REFERENCES]

    def results(self) -> list[tuple]:
        return [(each.rule, each.status, each.pool_reference, each.object_name) for each in self.outcomes()]


@pytest.fixture(params=["v1beta2", "v1beta1"])
def lab(request) -> Metal3:
    return Metal3(request.param)


@pytest.mark.thorough
def test_precondition_passes_with_one_list_request_per_kind_when_all_templates_exist(lab):
    assert lab.results() == []
    assert lab.reads == {METAL3: 1, BOOTSTRAP: 1}
    assert permitted(lab.probed()) == ["cp-1"]


@pytest.mark.parametrize(
    ("kind", "name", "pool"), [(METAL3, "m", CP), (METAL3, "big", WORKERS), (BOOTSTRAP, "workers-2", WORKERS)]
)
@pytest.mark.thorough
def test_precondition_fails_and_names_the_template_if_a_referenced_template_is_missing(lab, kind, name, pool):
    del lab.templates[kind, name]
    assert lab.results() == [("missing-template", Status.FAILED, pool, name)]
    assert f"{kind} {name}" in lab.outcomes()[0].message
    assert permitted(lab.probed()) == []


def test_template_is_reported_as_missing_even_if_one_of_another_kind_has_the_same_name(lab):
    lab.templates[BOOTSTRAP, "big"] = lab.templates.pop((METAL3, "big"))
    assert lab.results() == [("missing-template", Status.FAILED, WORKERS, "big")]


def test_all_missing_templates_are_reported_at_once(lab):
    lab.templates.clear()
    assert sorted(each.object_name for each in lab.outcomes()) == ["big", "m", "workers-2"]


@pytest.mark.parametrize(("template", "pool"), [("m", CP), ("big", WORKERS)])
@pytest.mark.thorough
def test_metal3_data_template_must_exist(lab, template, pool):
    lab.spec(METAL3, template)["dataTemplate"] = {"name": "network"}
    assert lab.results() == [("missing-template", Status.FAILED, pool, "network")]
    lab.templates[DATA, "network"] = {}
    assert lab.results() == []


@pytest.mark.thorough
def test_no_permit_is_granted_if_the_kind_in_an_infrastructure_ref_is_misspelt(lab):
    lab.machine["infrastructureRef"]["kind"] = "Metal3MashineTemplate"
    lab.unserved.add("Metal3MashineTemplate")
    (only,) = lab.outcomes()
    assert only.rule == "missing-template"
    assert "Metal3MashineTemplate" in only.message
    assert permitted(lab.probed()) == []


@pytest.mark.parametrize("kind", [METAL3, BOOTSTRAP, DATA])
@pytest.mark.thorough
def test_template_kind_denied_by_rbac_is_reported_as_not_checked_and_withholds_permits(lab, kind):
    lab.spec(METAL3, "big")["dataTemplate"] = {"name": "network"}
    lab.templates[DATA, "network"] = {}
    lab.denied.add(kind)
    poll = lab.probed()
    assert ({each.status for each in lab.outcomes()}, permitted(poll)) == ({Status.UNKNOWN}, [])
    assert any("not checked" in each.text and f"{kind.lower()}s" in each.text for each in report_gate_state(poll)), [
        *report_gate_state(poll)
    ]


@pytest.mark.thorough
def test_a_kind_of_machine_that_the_roles_do_not_cover_is_held_with_the_line_to_add(lab):
    lab.denied.add(METAL3)
    (remedy,) = {each.remedies[0].text for each in lab.outcomes()}
    assert "machines: Metal3Machine, templates: Metal3MachineTemplate}" in remedy
    assert permitted(lab.probed()) == []


@pytest.mark.thorough
def test_template_references_precondition_has_an_unknown_result_if_the_api_is_unreachable(lab, monkeypatch):
    def refuse(_request):
        raise Unreachable("connection refused")

    monkeypatch.setattr(lab, "_count", refuse)
    assert [(each.status, each.pool_reference) for each in lab.outcomes()] == [
        (Status.UNKNOWN, CP),
        (Status.UNKNOWN, WORKERS),
    ]


def from_secret(key: str = "value") -> dict:
    return {"secret": {"name": "vault", "key": key}}


def files(*entries: dict) -> dict:
    return {"files": [{"path": "/etc/inline", "content": PASSWORD}, *({"path": "/etc/a"} | each for each in entries)]}


FILE, USER = files({"contentFrom": from_secret()}), {"users": [{"name": "root", "passwdFrom": from_secret()}]}


def in_workers_bootstrap(fields):
    return WORKERS, lambda lab: lab.spec(BOOTSTRAP, "workers-2").update(fields)


def in_control_plane(fields):
    return CP, lambda lab: lab.kcp["spec"]["kubeadmConfigSpec"].update(fields)


def in_metal3(field, pool=WORKERS, template="big"):
    return pool, lambda lab: lab.spec(METAL3, template).update({field: {"name": "vault"}})


WITH_A_KEY = {
    "worker-file": in_workers_bootstrap(FILE),
    "worker-user": in_workers_bootstrap(USER),
    "control-plane-file": in_control_plane(FILE),
    "control-plane-user": in_control_plane(USER),
}
SECRETS = WITH_A_KEY | {
    "dataSecretName": (WORKERS, lambda lab: lab.machine.update(bootstrap={"dataSecretName": "vault"})),
    "userData": in_metal3("userData"),
    "metaData": in_metal3("metaData"),
    "networkData": in_metal3("networkData"),
    "control-plane-networkData": in_metal3("networkData", CP, "m"),
}
DATA_KEYS = dict.fromkeys(("value", "userData", "metaData", "networkData"), PASSWORD)


@pytest.mark.thorough
@pytest.mark.parametrize(("pool", "refer"), **cases(SECRETS))
def test_precondition_fails_if_a_referenced_secret_does_not_exist(lab, pool, refer):
    refer(lab)
    assert lab.results() == [("missing-secret", Status.FAILED, pool, "vault")]
    assert "vault" in lab.outcomes()[0].message
    assert permitted(lab.probed()) == []
    lab.secrets[lab.home, "vault"] = DATA_KEYS
    assert lab.results() == []


@pytest.mark.parametrize(("pool", "refer"), **cases(WITH_A_KEY))
@pytest.mark.thorough
def test_missing_secret_key_fails_the_precondition_without_revealing_secret_values(lab, pool, refer):
    refer(lab)
    lab.secrets[lab.home, "vault"] = {"other": PASSWORD}
    poll = lab.probed()
    assert lab.results() == [("missing-secret", Status.FAILED, pool, "vault")]
    assert "value" in lab.outcomes()[0].message
    reported = repr(
        [poll.snapshot, *reasons_not_to_start(poll), *report_gate_state(poll), *unchecked_preconditions(poll)]
    )
    assert [each for each in ("hunter2", "aHVudGVyMi1k") if each in reported] == []


@pytest.mark.thorough
def test_missing_key_is_reported_if_a_template_refers_to_two_keys_of_the_same_secret(lab):
    lab.spec(BOOTSTRAP, "workers-2").update(files(*({"contentFrom": from_secret(key)} for key in ("first", "second"))))
    lab.secrets[lab.home, "vault"] = {"first": ""}
    (only,) = lab.outcomes()
    assert "second" in only.message
    assert "first" not in only.message


@pytest.mark.parametrize(("pool", "refer"), **cases(SECRETS))
@pytest.mark.thorough
def test_secret_denied_by_rbac_is_reported_as_not_checked_and_does_not_withhold_permits(lab, pool, refer):
    refer(lab)
    lab.denied.add("vault")
    poll = lab.probed()
    assert lab.results() == [("missing-secret", Status.SKIPPED, pool, "vault")]
    assert (lab.reads["get vault"], permitted(poll)) == (0, ["cp-1"])
    assert ["vault" in each.text for each in unchecked_preconditions(poll)] == [True]


def test_metal3_secret_in_another_namespace_is_not_checked(lab):
    lab.spec(METAL3, "big")["networkData"] = {"name": "vault", "namespace": "hosts"}
    lab.secrets[lab.home, "vault"] = DATA_KEYS
    assert [each.status for each in lab.outcomes()] == [Status.SKIPPED]


MALFORMED = {
    "files": {"files": PASSWORD},
    "file": {"files": [PASSWORD]},
    "contentFrom": files({"contentFrom": PASSWORD}),
    "name": files({"contentFrom": {"secret": {"name": [PASSWORD], "key": "value"}}}),
}


@pytest.mark.parametrize("fields", **cases(MALFORMED))
def test_malformed_template_gives_unknown_result_without_revealing_its_content(lab, fields):
    lab.spec(BOOTSTRAP, "workers-2").update(fields)
    (only,) = lab.outcomes()
    assert only.status == Status.UNKNOWN, only.text
    assert "hunter2" not in only.message, only.text


@pytest.mark.parametrize(
    ("waive", "expected"), [("missing-template", []), ("missing-template,missing-secret", ["cp-1"])]
)
def test_failed_reference_lookup_blocks_permits_unless_missing_templates_and_secrets_are_both_waived(
    lab, waive, expected
):
    lab.spec(BOOTSTRAP, "workers-2").update(MALFORMED["files"])
    assert permitted(lab.probed(waive=waive)) == expected


def test_secret_is_read_only_once_even_if_several_pools_refer_to_several_of_its_keys(lab):
    lab.kcp["spec"]["kubeadmConfigSpec"].update(FILE)
    lab.spec(BOOTSTRAP, "workers-2").update(files(*({"contentFrom": from_secret(key)} for key in DATA_KEYS)))
    lab.secrets[lab.home, "vault"] = DATA_KEYS
    assert (lab.results(), lab.reads["review vault"], lab.reads["get vault"]) == ([], 1, 1)
