"""`simulate` and `rehearse` give a run the parameters that the exported WorkflowTemplate gives it."""

from datetime import timedelta
from pathlib import Path

import pytest
import yaml

from guards.flags import read_parameters
from guards.kube.argo.applied import read_installed_parameters
from guards.parameters import KNOBS, PER_RUN_PARAMETERS, Parameters
from tests.support.site import only_line
from workflows import simulate, workflow_template
from workflows.doctor.checks.sync_period import RECOMMENDED_PERIOD
from workflows.rehearse.blueprint import Blueprint
from workflows.rehearse.configured import blueprint_from_site, configured_sizes
from workflows.rehearse.own import Settings, commit_play
from workflows.rehearse.play import EXAMPLE_PARAMETERS, perform, rehearse_scenario
from workflows.rehearse.show import print_rehearsal
from workflows.rehearse.snapshot import read_snapshot, write_snapshot
from workflows.rehearse.source import _read_applied_parameters
from workflows.rehearse.workflow import SimulatedWorkflow
from workflows.site import Site

pytestmark = pytest.mark.thorough

MINIMAL = """
image: {name: registry.test/guards, tag: "1"}
argo: {deadline: 30m}
clusters:
  - name: lab
    infrastructure: {version: v1alpha3, machines: MetalMachine, templates: MetalMachineTemplate}
"""
EVERY_PARAMETER = f"""{MINIMAL}
    controlPlaneProvider: talos-community
    workerOrder: [b, a, spot]
    exempt: {{machineDeployments: [spot]}}
    notify: {{receiver: slack, secret: own}}
    parameters: {{workersTimeout: 3h}}
enforce: true
remediation: {{enabled: true}}
notify: {{receiver: ntfy, secret: shared}}
windows: ["sat 22:00 6h"]
soak: 10m
syncPeriod: 2m
stopUntilSubmit: true
hosts: {{rebootFreed: true}}
preconditions: {{allVolumes: true, disruptionBudgets: {{secret: private}}, waive: [host-power/server-3]}}
storage: [{{kind: longhorn, disks: wiped}}]
volumes: [{{driver: nfs, data: external}}]
parameters:
  maxConcurrentUnavailable: 2
  pollInterval: 20s
  controlPlaneTimeout: 2h
  handoverGrace: 3m
  budgetScope: cluster
  remediate: reboot-delete
  rebootMode: force
  stuckAfter: 40m
  requiredConditions: Quiet
  allowTwoControlPlanes: true
  allowTalosAdmin: true
  repairAfter: 20m
"""
OF_THE_POD = {"siteValues", "contract", "workflowName", "workflowNamespace", "workflowUid", "nodeName"}
SETTINGS = {spec.name: spec.field_name for spec in KNOBS if spec.name not in {*PER_RUN_PARAMETERS, *OF_THE_POD}}
UNSIMULATED = {"preconditions", "requiredConditions", "rebootFreed"}


def config(text: str) -> Site:
    return Site.model_validate(yaml.safe_load(text))


def exported(site: Site) -> Parameters:
    return read_parameters(read_installed_parameters(workflow_template(site), "default", "lab"))


def blueprint_of(site: Site) -> Blueprint:
    return blueprint_from_site(site, site.clusters[0], configured_sizes(site.clusters[0]))


def prepared(blueprint: Blueprint):
    return commit_play(blueprint, [], None, Settings({}, 0, "v1beta2"), [])


def differences(left: Parameters, right: Parameters) -> set[str]:
    return {name for name, field in SETTINGS.items() if getattr(left, field) != getattr(right, field)}


@pytest.fixture(scope="module")
def real() -> Parameters:
    return exported(config(EVERY_PARAMETER))


def test_config_of_these_tests_sets_every_parameter(real: Parameters) -> None:
    assert differences(real, Parameters(cluster_name="lab")) == set(SETTINGS)


def test_simulate_has_the_exported_parameters(real: Parameters, monkeypatch: pytest.MonkeyPatch) -> None:
    class Started(Exception):
        pass

    def run(workflow: SimulatedWorkflow) -> None:
        raise Started(workflow.parameters)

    monkeypatch.setattr(SimulatedWorkflow, "run", run)
    with pytest.raises(Started) as started:
        simulate(config(EVERY_PARAMETER))
    assert differences(real, started.value.args[0]) == UNSIMULATED


def test_rehearse_has_the_exported_parameters(real: Parameters) -> None:
    run = prepared(blueprint_of(config(EVERY_PARAMETER)))
    assert differences(real, run.parameters) == UNSIMULATED
    assert run.simulation.sync_period_seconds == 120


def test_snapshot_keeps_the_parameters_that_name_no_host_or_secret(real: Parameters, tmp_path: Path) -> None:
    path = tmp_path / "snapshot.yaml"
    write_snapshot(blueprint_of(config(EVERY_PARAMETER)), path)
    assert "private" not in path.read_text()
    omitted = {"notify", "notifySecret", "waive", "volumes"}
    saved = prepared(read_snapshot(path)).parameters
    assert differences(real, saved) == UNSIMULATED | omitted | {"checks"}  # the checks are stand-ins
    assert [(each.key, each.stable_seconds) for each in saved.checks] == [
        (each.key, each.stable_seconds) for each in real.checks
    ]


@pytest.mark.deep
@pytest.mark.parametrize("mode", ["enforce: false", ""], ids=["watch", "enforce"])
def test_rehearsal_ends_at_the_deadline_of_the_config_or_the_template(mode: str) -> None:
    site = config(MINIMAL + only_line() + mode)  # a wait for workloads does not count as active time
    rehearsal = perform(prepared(blueprint_of(site)))
    assert (rehearsal.exit, rehearsal.simulated_seconds // 60) == (4, 30)

    class Installed:
        def get(self, *_: object) -> object:
            return workflow_template(site)

    values = _read_applied_parameters(Installed(), "argo", Parameters(cluster_name="lab"))
    assert read_parameters(values).deadline == timedelta(minutes=30)


def test_rehearsal_does_not_remediate_without_the_credential() -> None:
    site = config(MINIMAL + "parameters: {maxRemediations: 3}")
    assert prepared(blueprint_of(site)).parameters.max_remediations == 0


@pytest.mark.deep
@pytest.mark.parametrize("seed", range(3))
def test_healthy_rehearsal_reports_no_rule(seed: int, capsys: pytest.CaptureFixture[str]) -> None:
    assert EXAMPLE_PARAMETERS["syncPeriod"] == RECOMMENDED_PERIOD
    rehearsal = rehearse_scenario("healthy", seed)
    print_rehearsal(rehearsal)
    assert "[" not in capsys.readouterr().out


@pytest.mark.deep
def test_rehearsal_reports_the_back_off_of_a_long_sync_period(capsys: pytest.CaptureFixture[str]) -> None:
    print_rehearsal(rehearse_scenario("healthy", overrides={"syncPeriod": "10m"}))
    assert "[back-off]" in capsys.readouterr().out
