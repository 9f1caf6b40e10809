"""An installation that nobody watches: the Sensor, the backstop, a receiver, and what people do now and then."""

import copy
import json
from contextlib import suppress
from dataclasses import replace
from datetime import timedelta
from io import StringIO
from types import SimpleNamespace

from guards.checks.heartbeats import HeartbeatMonitor, parse_node_lease
from guards.core.heartbeats import LEASE_READ_INTERVAL
from guards.core.notifications.backstop.expiries import ExpiryDates, expiry_findings
from guards.kube.access import CRON_WORKFLOW
from guards.kube.argo.triggered import build_run_workflow, build_triggered_run
from guards.kube.errors import Conflict, Unreachable
from guards.output.journal import Journal
from guards.runner.backstop import BackstopServices, run_backstop
from guards.shared import naming
from guards.simulator import stored
from guards.simulator.timing import NEVER
from guards.subcommand_parameters import BackstopParameters
from guards.workloads.monitor import WorkloadMonitor
from tests.rollouts.replicated.terminal import Client, Terminal
from tests.rollouts.unattended.argo import Argo, Workflow
from tests.rollouts.unattended.rotation_judge import RotationJudge
from tests.support.rollouts import kubelets
from tests.support.rollouts.harness import LEASE
from tests.support.rollouts.lab import HOUR
from tests.support.rollouts.replacing import Person

PASS = 600
CLUSTER = {"clusterName": "homelab", "clusterNamespace": "default"}
SETTINGS = {
    "enforce": "true", "controlPlaneTimeout": "15m", "workersTimeout": "15m", "pollInterval": "5m", "notify": "webhook",
}  # fmt: skip


class Installation(Argo):
    """It starts with three control-plane machines and two workers, and with the Sensor's first run finished."""

    read_limiter = Client.read_limiter

    def __init__(
        self, starts: str | None = "continue", *, provider="talos", has_trigger=True, seed=0, workers=None, **settings
    ):
        """`starts` is the backstop's parameter, or None without a backstop."""
        self.starts, self.has_trigger = starts, has_trigger
        self.unbootable, self.expiries, self.pings = set(), {}, []
        self.certificate_dates, self.expiry_days, self.certificate_age = {}, 30, timedelta(days=335)
        self.runs, self.listeners = [], []
        self.next_pass, self.is_connected, self.receiver_error = PASS, True, None
        automatic_runs = (starts or "trigger") if has_trigger else "none"
        settings = SETTINGS | {"controlPlaneProvider": provider, "automaticRuns": automatic_runs} | settings
        super().__init__(
            settings, provider=provider, seed=seed, workers=workers or {"w": 2}, enforce=settings["enforce"] == "true",
            has_lease=False,
        )  # fmt: skip
        self.referee = RotationJudge(self)
        if starts:
            self.add_cron_workflow()
        self.send_event()
        self.live(60)

    def add_cron_workflow(self) -> None:
        metadata = {"name": naming.BACKSTOP_NAME, "namespace": "argo"}
        body = {"apiVersion": "argoproj.io/v1alpha1", "kind": CRON_WORKFLOW.name, "metadata": metadata, "spec": {}}
        self.cron_workflow = stored.create(self, CRON_WORKFLOW, "v1alpha1", "argo", body)

    # Time

    def live(self, seconds: float = HOUR, until=lambda: False) -> None:
        """Let time pass, with a pass of the backstop every ten minutes."""
        end = self.seconds + seconds
        while self.seconds < end - 0.01 and not until():
            self.advance(max(min(end, self.next_pass) - self.seconds, 0), until)
            if self.seconds >= self.next_pass - 0.01:
                self.next_pass = self.seconds + PASS
                self.reconcile_workflows()
                self.run_pass()
            self.referee.check()

    def idle(self, seconds: float, stride: float = 12 * HOUR) -> None:
        """Let a long time pass. Once nothing has happened for an hour, simulate only one pass for each `stride`."""
        end = self.seconds + seconds
        while end - self.seconds > 1:
            if self.seconds - self.referee.last_change > HOUR + PASS:
                self._skip(max(min(stride, end - self.seconds) - PASS, 0))
            self.live(min(PASS, end - self.seconds))

    def _skip(self, seconds: float) -> None:
        self.engine.elapsed_seconds += seconds
        self.engine._queue[:] = [(at + seconds, *event) for at, *event in self.engine._queue]
        self.next_pass = self.seconds + PASS  # a waiting pod polls first

    def requeue(self, pool, seconds) -> None:
        """Thin out a held controller's retries, which would dominate the time. Each permit wakes it."""
        is_idle = self.runs and self.seconds - self.referee.last_change > 120
        super().requeue(pool, max(seconds, 300) if is_idle else seconds)

    def wait(self, seconds):
        """Let each poll see several changes, and a run that only waits poll less often."""
        self.wait_lag_seconds = 40 if self.seconds - self.referee.last_change > 120 else 6
        if self.active in self.listeners:
            self.wait_lag_seconds = 0  # the run pages after 55 minutes, which leaves no time for late polls
        return super().wait(seconds)

    def update_status(self, kind, namespace, body, *, dry_run=False):
        self.schedule_reconcile(self.control_plane)
        return super().update_status(kind, namespace, body, dry_run=dry_run)

    def until_removed(self, count: int = 1) -> Workflow:
        """Return the active run as soon as so many further machines have begun to leave."""
        wanted = len(self.removed) + count
        self.live(until=lambda: len(self.removed) >= wanted)
        assert len(self.removed) == wanted
        return self.active

    def run_pass(self) -> None:
        if not (self.starts and self.argo_is_up and self.can_pull and self.reachable):
            return
        parameters = BackstopParameters(
            namespaces="default", workflow_namespace="argo", clusters="default/homelab", starts=self.starts,
            control_planes=f"default/{self.control_plane.kind}",
            skip_clusters="" if self.has_trigger else "default/homelab",
        )  # fmt: skip
        surroundings = BackstopServices(
            find_receiver=lambda _: self.receiver,
            find_expiring_credentials=lambda poll: expiry_findings(
                ExpiryDates(self.expiries), poll.parameters, poll.now
            ),
            ping=lambda: self.pings.append(self.seconds),
            read_workloads=self._read_workloads_once,
        )
        log, self.client = StringIO(), "backstop"
        try:
            run_backstop(self, self, Journal(log), parameters, surroundings)
        finally:
            self.client = "step"
            print(log.getvalue(), end="")

    def _read_workloads_once(self, parameters, queries):
        """Only an installation with workloads has a baseline to compare, and `workload_session`."""
        return WorkloadMonitor(self.workload_session, parameters, self).read_once(queries)

    def note(self, event: str) -> None:
        print(f"=== {self.now():%d %T} {event}")
        self.referee.last_change = self.seconds

    # Git and the Sensor

    def push(self, *pools: str, boots: bool = True, is_lost: bool = False) -> None:
        self.note(f"commit to {pools}, boots: {boots}, event lost: {is_lost}")
        self.commit(*pools)
        if not boots:
            self.unbootable |= {self.pool(name).template for name in pools}
        self.referee.committed(pools)
        if "cp" in pools and not is_lost:
            self.send_event()

    def push_revert(self, pool: str) -> None:
        """Give the pool the spec of its oldest machine again."""
        config = self.machines(self.pool(pool))[0].template.config
        if config == self.pool(pool).template.config:
            return
        self.push_config(pool, config)

    def push_config(self, pool: str, config) -> None:
        """Give the pool a spec that it has had before."""
        self.note(f"{pool} returns to {config}")
        self.change_pool_spec(pool, config=config)
        self.referee.committed([pool])
        if pool == "cp":
            self.send_event()

    def push_replicas(self, pool: str, replicas: int) -> None:
        self.note(f"{pool} is scaled to {replicas}")
        self.scale(pool, replicas)
        self.referee.scaled(pool)
        if pool == "cp":
            self.send_event()

    def default_machine_timings(self, machine):
        plan = super().default_machine_timings(machine)
        if self.unbootable and self.pool(machine.rpartition("-")[0]).template in self.unbootable:
            return replace(plan, boot=NEVER)
        return plan

    def send_event(self) -> None:
        """Report the control plane to the Sensor, as a change of its spec or a restart of the EventSource does."""
        pool = self.control_plane
        name = naming.triggered_workflow_name(pool.name, pool.uid, pool.generation)
        if self.has_trigger:
            with suppress(Conflict):
                self.add_workflow(
                    build_triggered_run(name, "argo", CLUSTER | {"tcpGeneration": str(pool.generation)}), "sensor"
                )

    def replay(self) -> None:
        """Delete the finished Workflows, and restart the EventSource."""
        self.note("replay")
        for run in self.runs:
            if run.finished_at is not None and self.exists(run.record):
                run.delete()
        self.send_event()

    # People

    def pause_after_a_stop(self) -> None:
        """Nobody types a command within the second of a stop."""
        if self.stopped_at and self.now() - self.stopped_at < timedelta(seconds=1):
            self.advance(1)

    def submit(self, creator: str = "person", **arguments: str) -> Workflow:
        self.pause_after_a_stop()
        self.note(f"{creator} submits {arguments}")
        is_person, prefix = creator == "person", naming.run_name_prefix("homelab")
        name = {"generateName": prefix} if is_person else {"name": f"{prefix}{self.latest_resource_version:010x}"}
        body = build_run_workflow(name, "argo", CLUSTER | arguments, None)
        body["metadata"]["annotations"][naming.SUBMITTED_BY] = (
            "ann" if is_person else f"{naming.WORKFLOW_SUBMITTER_PREFIX}staged"
        )
        run = self.add_workflow(body, creator)
        if machine := arguments.get("replaceMachine"):
            self.person = Person(self, machine, run.name)
        return run

    def resubmit(self, run: Workflow) -> Workflow:
        self.pause_after_a_stop()
        self.note(f"resubmit {run.name}")
        labels = {key: value for key, value in run.record.labels.items() if "argoproj" not in key}
        labels["workflows.argoproj.io/resubmitted-from-workflow"] = run.name
        metadata = {"generateName": f"{run.name}-", "labels": labels, "annotations": run.record.annotations}
        spec = copy.deepcopy(run.record.body["spec"])
        spec.pop("shutdown", None)
        body = {"apiVersion": "argoproj.io/v1alpha1", "kind": "Workflow", "metadata": metadata, "spec": spec}
        return self.add_workflow(body, "person")

    def retry(self, run: Workflow, *, repeats_steps: bool = False) -> None:
        self.note(f"Retry of {run.name}, repeats its steps: {repeats_steps}")
        self.referee.stops.retried()
        run.retry(repeats_steps=repeats_steps)

    def stop(self, flags: str = "") -> str:
        """Run the real `capi-rollout stop`, and return its output."""
        terminal = Terminal(self)
        terminal.client, self.client = self, "person"
        try:
            output = terminal.run(f"capi-rollout stop --cluster homelab {flags}")
        finally:
            self.client = "step"
        self.note(f"stop {flags}: {output}")
        if "Nothing was changed" not in output.text:
            self.stopped_at = self.now()
            self.referee.stopped()
        return output.text

    def type_in(self, command: str) -> None:
        """Run a command that a notification has advised, and start the runs that it submits."""
        terminal = Terminal(self)
        terminal.client, self.client = self, "person"
        try:
            terminal.run(command)
        finally:
            self.client = "step"
        for arguments in terminal.submitted:
            self.submit(**{name: value for name, value in arguments.items() if name not in CLUSTER})

    def restore(self) -> None:
        """Restore the Cluster API objects beside their Lease. The Sensor sees a new control plane."""
        self.note("restore")
        self.restore_with_new_uids()
        self.send_event()

    def lift_hold(self) -> None:
        self.note("hold lifted")
        self.cluster.annotations.pop(naming.HOLD_ANNOTATION, None)
        self.touch(self.cluster)

    # What happens by itself

    def rotate_certificates(self, *names: str) -> None:
        """Let the control plane's certificates come within `certificatesExpiryDays`, which changes no spec."""
        self.note("rotation")
        for machine in map(self.machine, names) if names else self.machines(self.control_plane):
            machine.has_expiring_certificates = True
            self.certificate_dates.setdefault(machine.name, self.now() + timedelta(days=self.expiry_days))
            self.touch(machine)
        self.referee.rotated()
        self.refresh_all()

    def _render(self, record):
        """Add what only a cluster that rotates its certificates has. Its machines are then nearly a year old."""
        item = super()._render(record)
        if record.kind == "KubeadmControlPlane":
            item, before = copy.deepcopy(item), {"certificatesExpiryDays": self.expiry_days}
            if item["apiVersion"].endswith("v1beta1"):
                item["spec"]["rolloutBefore"] = before
            else:
                item["spec"]["rollout"]["before"] = before
        if record.kind == "Machine" and (date := self.certificate_dates.get(record.name)):
            item = item | {"status": item["status"] | {"certificatesExpiryDate": f"{date:%FT%TZ}"}}
            created_at = record.created_at - self.certificate_age
            item["metadata"] = item["metadata"] | {"creationTimestamp": f"{created_at:%FT%TZ}"}
        return item

    def expire_soon(self) -> None:
        self.note("expiry")
        self.expiries["talosconfig"] = self.now() + timedelta(days=13)

    def heartbeats_of_a_new_pod(self):
        """Heartbeats cost time, so only a run that has met a loss of access reads them."""
        if not self.is_connected:
            self.listeners.append(self.active)
        if self.active not in self.listeners:
            return lambda: None
        monitor = HeartbeatMonitor(self._node_leases, self, lambda: self.changed.add("Machine"))
        run = self.active

        def tick() -> None:
            if run.finished_at is None:
                monitor.refresh()
                self.after(LEASE_READ_INTERVAL.total_seconds(), tick)

        tick()
        return lambda: monitor.latest

    def _node_leases(self):
        if not self.is_connected:
            raise Unreachable("https://workload:6443: certificate signed by unknown authority")
        now, nodes = self.now(), [machine.node for machine in self.machines() if machine.node]
        return [parse_node_lease(kubelets.lease(node.name, f"{now:%FT%T.%fZ}", f"{now:%FT%TZ}"), now) for node in nodes]

    def forget_requests(self) -> None:
        """Leave the Lease as a release without the record would have."""
        self.note("record lost")
        if lease := self.find("Lease", LEASE):
            lease.annotations.pop("capi-rollout/request", None)
            self.touch(lease)
        self.remove_mark()
        self.referee.forgot()

    def remove_mark(self) -> None:
        """Leave the RolloutPermit as a release that did not mark the Lease would have."""
        if permit := self.find("RolloutPermit", naming.permit_name("homelab")):
            permit.body.get("status", {}).pop("hadLease", None)
            self.touch(permit)

    def lose_lease(self) -> None:
        self.note("the Lease is deleted")
        if lease := self.find("Lease", LEASE):
            self.remove(lease)
        self.referee.lost_lease()

    def store_stop_as(self, stop: dict | None) -> None:
        """Replace the JSON of the recorded stop, as with that of another format."""
        lease = self.find("Lease", LEASE)
        record = json.loads(lease.annotations["capi-rollout/request"])
        self.note(f"the stop is stored as {stop}")
        record.pop("stop", None)
        lease.annotations["capi-rollout/request"] = json.dumps(record | ({} if stop is None else {"stop": stop}))
        self.touch(lease)

    # Observations

    def begin(self, run: Workflow) -> None:
        self.note(f"{run.name} of the {run.creator} begins with {run.arguments}")
        self.referee.began(run)
        super().begin(run)

    def finished(self, run: Workflow) -> None:
        self.note(f"{run.name} ends: {run.ending or run.exit}")
        if self.active is None:
            self._monitor = None
        self.referee.ended(run)
        super().finished(run)

    def _receive(self, message) -> str | None:
        if self.receiver_error:
            return self.receiver_error
        print(f">>> {self.now():%d %T} {self.client}: {message.title}: {message.text}")
        commands = [command for remedy in message.remedies for command in remedy.commands]
        seen = {"event": message.event, "urgent": message.urgent, "text": message.text, "sender": self.client}
        self.messages.append(SimpleNamespace(at=self.seconds, commands=[*commands, *message.commands], **seen))
        return None

    @property
    def notices(self) -> list[SimpleNamespace]:
        return [message for message in self.messages if message.sender == "backstop"]

    @property
    def automatic_runs(self) -> list[Workflow]:
        return [run for run in self.runs if run.creator == "backstop"]

    def advised(self, words: str, since: float = 0) -> bool:
        """Return whether a notification has named a command with these words."""
        return any(words in command for message in self.messages if message.at >= since for command in message.commands)
