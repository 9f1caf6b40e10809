"""A simulated cluster for rollout tests that adds health checks, slow requests, lost pods and operator actions to the
gate test harness.
"""

import copy
import json
from collections.abc import Callable
from dataclasses import replace

from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import CheckOutcome, CheckState
from guards.shared.check_specs import Check, PrometheusCheck, encode_checks
from guards.simulator import faults, permits
from guards.simulator.controllers import machine_status
from tests.support.driver import Killed
from tests.support.rollouts.harness import Abandoned, Run
from tests.support.rollouts.observed import Observed
from tests.support.simulator import permit_edits

HOUR, DAY = 3600, 86400
STABLE, SOAK, REPAIR = 20, 200, 120
"""`stableFor`, the soak time and `repairAfter` in these tests, in seconds. The harness's timeouts are 300."""
CLOSED_WINDOW = "sat 22:00 6h"
"""A maintenance window that is closed, since the simulation starts on a Monday at 00:00."""
PATIENT = {"controlPlaneTimeout": "60m", "workersTimeout": "60m", "pollInterval": "2m"}
IN_PLACE = {"controlPlaneProvider": "talos-community"}


def canary(pool: str = "", **settings: object) -> dict[str, str]:
    return {"canary": json.dumps({pool: settings})}


SOAKING, LONG_SOAK = canary(soak=f"{SOAK}s"), canary(soak="10h")
APPROVAL = canary(beforeWorkers=True)


class Lab(Observed):
    """A simulated cluster with three control-plane machines `cp-N` and, by default, three workers `w-N`."""

    def __init__(self, *changed: str, **options) -> None:
        self.request_seconds = 0.0
        """How long each API request takes before the server handles it."""
        self.workflow_spec: dict = {}
        self.checks: dict[Check, Callable[[], bool]] = {}
        self.check_interval = 5
        self._monitor: CheckMonitor | None = None
        self.nudges = True
        """Whether to wake the MachineDeployment controller after each grant, so that its back-off does not skew
        timings.
        """
        self._kill = False
        self._until: Callable[[], object] = lambda: False
        super().__init__(*changed, **options)

    # Runs

    def start(self, kind: type[Run] = Run, **parameters: str) -> Run:
        """Create a Workflow with this cluster's checks, without executing it."""
        defaults = {"repairAfter": f"{REPAIR}s"} | ({"checks": encode_checks([*self.checks])} if self.checks else {})
        return kind(self, **{key: value for key, value in (defaults | parameters).items() if value is not None})

    def run(self, seconds: float = HOUR, until: Callable[[], object] = lambda: False, **parameters: str) -> Run:
        """Execute a run whose pod is lost after `seconds` or once `until` holds. A None parameter keeps its default."""
        self._until = until
        try:
            return self.start(**parameters).execute(seconds)
        finally:
            self._until = lambda: False

    def replace_first(self, name: str, **parameters: str) -> Run:
        """Run until the named replacement machine has been Ready for ten seconds, then kill the run's pod without a
        retry.
        """
        self.on_ready(name, self.lose_pod, delay=10)
        run = self.run(**parameters)
        assert self.is_ready(name), run.sentence
        assert len(self.removed) == 1
        return run

    def rerun(self, seconds: float = HOUR, **parameters) -> Run:
        """Stop the latest run if it is active, and start another."""
        self.stop_run()
        return self.run(seconds, **{"acknowledge": "true"} | parameters)

    def stop_run(self) -> None:
        """End the latest run as `argo stop` does, with its exit hook."""
        run = self.runs[-1]
        if self.find("Workflow", run.name).body["status"]["phase"] != "Running":
            return
        if run.suspension:
            run.stop_suspended()
            return
        run.fail_pod()
        run.step("report")
        run.publish("Failed")

    def kill_pod(self) -> None:
        """Kill the pod at its next wait, so that Argo retries the step."""
        self._kill = True

    def lose_pod(self) -> None:
        """Kill the pod at its next wait without a retry, so that `run` returns."""
        self.abandon_at = self.seconds

    def set_suspend(self, on: bool) -> None:
        """Set or remove `spec.suspend` of the latest Workflow."""
        self.workflow_spec = {"suspend": True} if on else {}
        workflow = self.find("Workflow", self.runs[-1].name)
        workflow.body["spec"] = dict(self.workflow_spec)
        self.touch(workflow)

    def put_workflow(self, name, uid, phase="Running", nodes=None) -> None:
        super().put_workflow(name, uid, phase, nodes)
        self.find("Workflow", name).body["spec"] |= self.workflow_spec

    def wait(self, seconds):
        if self._kill:
            self._kill = False
            raise Killed
        if self._until():
            raise Abandoned
        return super().wait(seconds)

    def update_status(self, kind, namespace, body, *, dry_run=False):
        before = len(self.grants)
        stored = super().update_status(kind, namespace, body, dry_run=dry_run)
        for grant in self.grants[before:]:
            if self.nudges and grant.pool is not self.control_plane:
                self.trigger_reconcile(grant.pool.name)
        return stored

    def stall(self, pool: str) -> None:
        """Make the pool's controller leave its permit unused.

        A MachineDeployment's controller stalls for ten minutes, or until a reconcile is triggered.
        """
        if pool == "cp":
            self.machines(self.control_plane)[1].has_finished_boot = False
        else:
            self.nudges = False
            self.back_off()

    def _count_request(self) -> None:
        if self.request_seconds:
            self.advance(self.request_seconds)
        super()._count_request()

    def before_first_grant(self, action: Callable[[], object]) -> None:
        """Call `action` after the run's last list and before the write that grants its first permit."""

        def intercept(body, send):
            if any("revokedAt" not in entry for entry in body.get("status", {}).get("permits") or []):
                self.around_write = lambda body, send: send()
                action()
            return send()

        self.around_write = intercept

    def judge_ignores(self, pool: str) -> None:
        """Exclude this pool from the test oracle's budget count, since the oracle does not support exemptions."""
        missing = self.judge._missing
        self.judge._missing = lambda each, without: 0 if each.name == pool else missing(each, without)

    # Checks

    def check(self, passes: Callable[[], bool] = lambda: True, name: str = "storage", **fields) -> None:
        """Add a health check, or replace the one of this name."""
        self.checks = {check: each for check, each in self.checks.items() if check.name != name}
        self.checks[replace(Check(name, STABLE, PrometheusCheck("http://prometheus.invalid", name)), **fields)] = passes

    def check_fails_after_a_removal(self, **fields) -> None:
        self.check(lambda: not self.removed, **fields)

    def readings_of_a_new_pod(self):
        def evaluator(passes):
            return lambda: (
                CheckOutcome(CheckState.PASSING, "ok") if passes() else CheckOutcome(CheckState.FAILING, "rebuilding")
            )

        def tick() -> None:
            if self._monitor is monitor and self.checks:
                for check in monitor.evaluators:
                    monitor.evaluate(check)
                self.after(self.check_interval, tick)

        monitor = self._monitor = CheckMonitor({check: evaluator(each) for check, each in self.checks.items()}, self)
        tick()
        return monitor.readings

    # What people and other tools do

    def lose_node_reference(self, name: str) -> None:
        """Remove the machine's Node, as when none matches its providerID. The machine keeps its host and data."""
        machine = self.machine(name)
        machine.node, machine.node_seen = None, ""
        machine_status.update_machine_status(self, machine)

    def break_node(self, name: str) -> None:
        """Make the Node NotReady, and advance time past `repairAfter` while no run is active."""
        faults.not_ready(self, name)
        self.advance(REPAIR + 10)

    def close_records(self) -> None:
        permit_edits.patch(self, replacements={})

    def override(self, name: str) -> None:
        """Write the override that `capi-rollout gate open --machine` writes, and trigger the controller's reconcile."""
        machine = self.machine(name)
        if machine.pool is self.control_plane:
            permit_edits.override(self, f"Machine/{name}")
        else:
            old = machine.owner
            permit_edits.override(self, f"MachineSet/{old.name}", generation=old.generation, floor=old.replicas - 1)
            self.trigger_reconcile(machine.pool.name)

    def revert(self, pool: str) -> None:
        self.change_pool_spec(pool, config="1" if pool == "cp" else f"{pool}-1")

    def drop_status(self, *fields: str) -> None:
        """Remove these fields from the RolloutPermit's status, or recreate the object without any."""
        kept = {key: value for key, value in permit_edits.status(self).items() if fields and key not in fields}
        permit_edits.delete(self)
        permits.install_gate(self)
        permit_edits.patch(self, **kept)

    def restore_with_new_uids(self) -> None:
        """Give every Cluster API object a new UID, as a restore from a backup does.

        A template's owner reference follows: `clusterctl move` rewrites it, as does a Talos provider's reconcile.
        """
        kinds = ("Cluster", "TalosControlPlane", "MachineDeployment", "MachineSet", "Machine", "TalosConfig")
        kinds += ("MetalMachine", "MetalMachineTemplate")
        for record in (each for kind in kinds for each in self.records_of_kind(kind)):
            record.uid = self.make_uid(record.kind, f"{record.name}/restored")
            self.touch(record)


class OtherControlPlane(Lab):
    """A simulated cluster whose control plane appears as an RKE2ControlPlane, which the gate
    neither reads nor blocks.
    """

    def __init__(self, *changed: str, **options) -> None:
        super().__init__(**options)
        self.admission.exempt_pool_names.add("cp")
        self.commit(*changed)

    def start(self, **parameters: str) -> Run:
        return super().start(**{"scope": "workers", "controlPlaneProvider": "other"} | parameters)

    def _render(self, record):
        item = super()._render(record)
        if record.kind in ("Cluster", "Machine"):
            item = copy.deepcopy(item)
            for reference in (item["spec"].get("controlPlaneRef"), *item["metadata"].get("ownerReferences", ())):
                if reference and reference["kind"] == "TalosControlPlane":
                    reference["kind"] = "RKE2ControlPlane"
        return item


def in_place(**options) -> Lab:
    """Return a simulated cluster with an outdated control plane that is updated in place.

    Run it with the `IN_PLACE` parameters.
    """
    lab = Lab(provider="talos-community", **options)
    lab.control_plane.in_place = True
    lab.commit("cp")
    lab.advance(3)
    return lab
