"""Wait for a run's go-ahead, and delete the Machine that it is for, with the caller's credentials.

Until then, the caller *attends* the run: it keeps moving a time in the Workflow's annotations ahead. Once that time has
passed, the run ends by itself. So even a killed command leaves no run behind, and no stop.

A DELETE that may have been carried out is never repeated.
"""

from collections.abc import Callable
from contextlib import suppress
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from guards.core.model import Machine
from guards.core.permits import ATTENDANCE_PERIOD, MAX_DELETE_DELAY, Gate
from guards.core.verdict import Result
from guards.exits import Exit
from guards.kube.access import MACHINE, WORKFLOW
from guards.kube.api.client import Client
from guards.kube.errors import Conflict, KubeError, NotFound, Unreachable
from guards.kube.fields import get_str
from guards.kube.permits import format_timestamp, read_gate
from guards.kube.ports import Object
from guards.runner.follower import UnfinishedResult, WorkflowFollower
from guards.shared.durations import format_duration
from guards.shared.messages.cli_hints import MACHINES
from guards.shared.messages.layout import lay_out_error
from guards.shared.messages.remedies import Remedy, command_remedy
from guards.shared.naming import ATTENDED_UNTIL
from workflows.live.run import parse_run
from workflows.terminal.problem import CommandError, RunRefused, Unconfirmed
from workflows.terminal.target import Target

POLL_SECONDS = 3.0
_RENEWAL_INTERVAL = timedelta(seconds=20)
_PROGRESS_INTERVAL = timedelta(seconds=30)  # a run's message can change with each poll


def _server_now(client: Client) -> datetime:
    return client.now() + client.server_ahead()


def is_supervising(workflow: Object) -> bool:
    """Return whether the run would see a replacement through that began now."""
    run = parse_run(workflow)
    is_interrupted = run.is_stopping or run.is_suspended_in_argo or run.failed_step or run.step_with_lost_pod
    return run.phase == "Running" and not is_interrupted and not get_str(workflow, "metadata", "deletionTimestamp")


@dataclass
class Deletion:
    """The deletion of one Machine under one run."""

    client: Client
    target: Target
    machine: Machine
    workflow: Object = field(init=False)
    tell: Callable[[str], object] = field(init=False)
    _may_be_deleted: bool = field(default=False, init=False)
    _renewed_at: datetime | None = field(default=None, init=False)
    _last_progress: tuple[str, datetime] | None = field(default=None, init=False)

    def attendance_end(self) -> str:
        """Return the value of the annotation with which the caller attends the run from now on."""
        return str(format_timestamp(_server_now(self.client) + ATTENDANCE_PERIOD))

    def carry_out(self, workflow: Object, timeout: timedelta | None, tell: Callable[[str], object]) -> None:
        """Return once the Machine is being deleted. Otherwise raise `CommandError`, or pass on Ctrl-C.

        `tell` receives the progress.
        """
        self.workflow, self.tell = workflow, tell
        try:
            self._wait_and_delete(timeout)
        except KeyboardInterrupt:
            if self._may_be_deleted:
                self.tell("\n".join(lay_out_error(self._unknown_outcome(), [self._check_remedy()])))
            else:
                self.tell(f"{self._not_deleted}, and the run ends")
            raise
        except KubeError as error:
            raise CommandError(
                error.exit, f"{self._not_deleted}, and the run ends: {error.cause}", *error.remedies
            ) from error
        finally:
            if not self._may_be_deleted:
                with suppress(KubeError):  # the attendance also ends by itself
                    self._attend_until(str(format_timestamp(_server_now(self.client) - ATTENDANCE_PERIOD)))

    @property
    def _not_deleted(self) -> str:
        return f"{self.machine.name} was not deleted"

    def _wait_and_delete(self, timeout: timedelta | None) -> None:
        client, metadata = self.client, self.workflow["metadata"]
        follower = WorkflowFollower(client, client, metadata["namespace"], metadata["name"], metadata["uid"], self.tell)
        started_at = client.now()
        while True:
            if result := follower.poll():
                raise self._ending_error(result)
            if timeout is not None and client.now() - started_at >= timeout:
                cause = f"no go-ahead within {format_duration(timeout)}"
                raise CommandError(Exit.CLI_TIMEOUT, f"{self._not_deleted}, and the run ends: {cause}")
            with suppress(Unreachable):  # the follower limits an outage
                self._renew_attendance()
                if self._delete_if_allowed():
                    return
            client.wait(POLL_SECONDS)

    def _ending_error(self, result: Result) -> CommandError:
        if isinstance(result, UnfinishedResult):
            return CommandError(result.exit, f"{self._not_deleted}, and the run ends: the API server is unreachable")
        return RunRefused(result, self._not_deleted)

    def _renew_attendance(self) -> None:
        now = self.client.now()
        if self._renewed_at is None or now - self._renewed_at >= _RENEWAL_INTERVAL:
            self._attend_until(self.attendance_end())
            self._renewed_at = now

    def _attend_until(self, time: str) -> None:
        metadata = self.workflow["metadata"]
        patch = {"metadata": {"uid": metadata["uid"], "annotations": {ATTENDED_UNTIL: time}}}
        self.client.patch(WORKFLOW, metadata["namespace"], metadata["name"], patch)

    def _delete_if_allowed(self) -> bool:
        """Read the go-ahead, the run and the Machine anew, and delete it if all agree. Return whether it is going."""
        parameters, metadata = self.target.parameters, self.workflow["metadata"]
        read_at = self.client.now()
        gate = read_gate(self.client, parameters.cluster_namespace, parameters.cluster_name)
        resource_version = self._read_version_if_staying()
        if resource_version is None:
            self._may_be_deleted = True
            self.tell(f"somebody else has deleted {self.machine.name}; the run supervises its replacement")
            return True
        if not gate.valid_go_ahead(metadata["name"], self.machine.uid, _server_now(self.client) + MAX_DELETE_DELAY):
            self._tell_progress(gate)
            return False

        workflow = self.client.get(WORKFLOW, metadata["namespace"], metadata["name"])
        if workflow["metadata"]["uid"] != metadata["uid"] or not is_supervising(workflow):
            return False
        return self.client.now() - read_at < MAX_DELETE_DELAY and self._delete(resource_version)

    def _read_version_if_staying(self) -> str | None:
        """Return the Machine's resourceVersion, or None if it is being deleted or gone."""
        try:
            metadata = self.client.get(MACHINE, self.target.parameters.cluster_namespace, self.machine.name)["metadata"]
        except NotFound:
            return None
        if metadata["uid"] != self.machine.uid and not self._may_be_deleted:
            cause = "it has got a new UID, so it may be another machine"
            raise CommandError(
                Exit.REFUSED, f"{self._not_deleted}, and the run ends: {cause}", command_remedy("capi-rollout status")
            )
        is_staying = metadata["uid"] == self.machine.uid and not metadata.get("deletionTimestamp")
        return str(metadata["resourceVersion"]) if is_staying else None

    def _delete(self, resource_version: str) -> bool:
        namespace, machine = self.target.parameters.cluster_namespace, self.machine
        self._may_be_deleted = True
        try:
            self.client.delete(MACHINE, namespace, machine.name, machine.uid, resource_version)
        except Unreachable as error:
            if not self._is_seen_to_go():
                raise Unconfirmed(error.exit, f"{error}. {self._unknown_outcome()}", self._check_remedy()) from error
        except KubeError as error:
            self._may_be_deleted = False
            if isinstance(error, Conflict | NotFound):  # it has changed since it was read
                return False
            raise
        self.tell(f"deleted Machine {machine.name}; the run does the rest without this command")
        return True

    def _is_seen_to_go(self) -> bool:
        try:
            return self._read_version_if_staying() is None
        except KubeError:
            return False

    def _unknown_outcome(self) -> str:
        return (
            f"Machine {self.machine.name} may have been deleted. If so, the run supervises its replacement, and "
            "otherwise it ends"
        )

    def _check_remedy(self) -> Remedy:
        return command_remedy(
            f"kubectl -n {self.target.parameters.cluster_namespace} get {MACHINES} {self.machine.name}"
        )

    def _tell_progress(self, gate: Gate) -> None:
        metadata, now = self.workflow["metadata"], self.client.now()
        if gate.last_writer_workflow != f"{metadata['namespace']}/{metadata['name']}" or not gate.message:
            return
        last = self._last_progress
        if last is None or (gate.message != last[0] and now - last[1] >= _PROGRESS_INTERVAL):
            self._last_progress = gate.message, now
            self.tell(gate.message)
