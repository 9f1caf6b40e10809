"""The document that `status -o json` prints, from which the text output is rendered. Times are the API server's.

`status_builder` fills it in. A field with `exclude=True` serves only the text output, and is absent from the JSON.
"""

import json
from datetime import datetime

from pydantic import Field

from guards.core.request_record import Origin
from guards.parameters import Scope
from workflows.live.base_document import Document
from workflows.live.output.findings import Findings
from workflows.live.output.gate_status import GateStatus
from workflows.live.progress import (
    Delay,
    Phase,
    Source,
)
from workflows.live.run import SuspendedFor


class Safeguards(Document):
    """The installed settings that protect machines and data."""

    off: tuple[str, ...]
    """The keys of rollout.yaml that `install` turns on, and that are off. In watch mode, only `enforce`."""
    storage: tuple[str, ...] = ()
    """The `storage` entries, such as `rook (disks wiped)`."""


class RunStatus(Document):
    """The latest Workflow of this Cluster."""

    name: str
    namespace: str
    scope: str
    pools: tuple[str, ...] = ()
    """The names that the run was given with `--pool`; empty if it covers every pool of its scope."""
    replaces: str = ""
    """The Machine that the run was given with `--replace`; empty for any other run."""
    by_change: bool
    """True if the run was started automatically by a control-plane change, through Argo Events or
    the periodic resync.
    """
    creator: str
    """Who submitted the run; empty if unknown."""
    phase: str
    step: str
    created_at: datetime
    began_at: datetime | None
    """When the run stopped waiting in Argo's queue and began to execute; null until then."""
    ended_at: datetime | None
    looked_at: datetime | None
    """When the run last renewed the Lease; null if it does not hold it."""
    exit: int | None
    """Exit code, as returned by `submit --wait`; null until the run finishes."""
    replaced: int | None
    """Number of machines replaced during the run; null if not reported."""
    sentence: str
    """The run's status message: its result, or the reason why it has not started."""
    reason: str = ""
    """The run's status message, without the suggested commands for pausing the rollout."""
    updated: int = 0
    """Number of machines updated in place during the run."""
    commands: tuple[str, ...] = ()
    """The shell commands for pausing the rollout that the run suggested when it ended.

    They reflect the cluster's state at that time.
    """
    suspended_for: SuspendedFor | None = None
    """Why the run is suspended; null if it is not.

    `manual` means that a user suspended the Workflow in Argo. `check` means that a health check is failing, and the run
    has released the fleet's semaphore meanwhile.
    """
    gist: str = Field(default="", exclude=True)
    """`reason`, shortened for a screen."""
    origin: Origin = Field(default=Origin.PERSON, exclude=True)
    is_stopped: bool = Field(default=False, exclude=True)
    is_stopping: bool = Field(default=False, exclude=True)


class PoolStatus(Document):
    kind: str
    name: str
    scope: Scope
    replicas: int
    ready: int
    updated: int
    deleting: int
    down: int
    """Number of replicas without an available machine."""
    allowed: int
    """Number of machines that may be unavailable (maxConcurrentUnavailable) in this pool's scope: the control plane, or
    all workers together.
    """


class MachineStatus(Document):
    name: str
    pool: str
    version: str
    phase: Phase
    since: datetime | None
    usual_seconds: int | None
    """Typical duration of this phase for other machines of the pool."""
    delay: Delay
    """Whether the machine is behind schedule.

    `slow`: its phase is taking much longer than usual. `stalled`: it has made no progress for `stuckAfter`.
    """
    waits_for: str
    draining: bool = Field(default=False, exclude=True)
    state: str = Field(default="", exclude=True)
    """`phase` as a screen words it."""


class TimeLeft(Document):
    seconds: int
    machines: int
    """Number of replacements that the estimate is based on."""
    source: Source
    """Whether the estimate uses the replacement times of the last rollout or of the current one so far."""


class Status(Document):
    """The rollout status of one cluster at one point in time."""

    cluster: str
    namespace: str
    looked_at: datetime
    version_from: tuple[str, ...]
    """Kubernetes versions of the outdated machines, excluding the target versions."""
    version_to: tuple[str, ...]
    """Target Kubernetes versions of the pools that are rolling out, or of all pools if none is."""
    left: TimeLeft | None
    run: RunStatus | None
    pools: tuple[PoolStatus, ...]
    machines: tuple[MachineStatus, ...]
    insights: Findings
    gate: GateStatus | None = None
    """The state of the admission gate; null in watch mode."""
    certificates_expire_at: datetime | None = None
    """When the first certificates of a control-plane machine expire whose replacement is held; null if none do."""
    safeguards: Safeguards | None = None
    """Null if the WorkflowTemplate could not be read."""
    explain: str = Field(default="", exclude=True)
    """The `explain` command for this Cluster."""


def status_json_schema() -> str:
    """Return the JSON schema of `status -o json`. Minor releases may add keys; removals are announced."""
    draft = {"$schema": "https://json-schema.org/draft/2020-12/schema"}
    return json.dumps(draft | Status.model_json_schema(mode="serialization"), indent=2) + "\n"
