"""The document that `plan -o json` prints, from which the terminal and Markdown output are also rendered."""

from datetime import datetime
from enum import StrEnum

from guards.parameters import Scope
from workflows.live.base_document import Document
from workflows.live.output.document import TimeLeft
from workflows.live.output.findings import Findings
from workflows.live.output.gate_status import GateStatus


class Going(Document):
    """A machine that will be replaced."""

    name: str
    why: tuple[str, ...]
    """A description of each changed field.

    For a Talos config patch it gives only a hash or the field's path, never the content.
    """


class PoolPlan(Document):
    """A pool that has machines to replace."""

    kind: str
    name: str
    scope: Scope
    replicas: int
    """Without the machines that the commits add."""
    why: tuple[str, ...]
    """The reasons for replacement, combined over all the pool's machines."""
    machines: tuple[Going, ...]
    """The machines in the order in which Cluster API replaces them. Empty if no cluster was queried."""
    in_order: bool
    """False if the order of the machines cannot be predicted."""
    under_way: tuple[str, ...]
    """Machines that are being replaced now."""
    exempt: bool = False
    """True if the pool is exempt from the gate, so that only its rollout strategy limits it."""
    strategy: str = "RollingUpdate"
    """With `OnDelete`, the machines become outdated, but stay until someone deletes them."""
    max_surge: int = 0
    """The number of new machines that may be created before an old one is deleted."""
    max_unavailable: int = 1
    """The number of machines that may be missing at a time."""


class ChangedFile(Document):
    """A file that the commits add, edit or remove."""

    path: str
    """Relative to the root of the repository."""
    status: str
    """`understood` if its effect on machines is known, `unrelated` if it cannot reach a machine, or `unread`."""
    why: str


class PoolRemoval(Document):
    """A pool that is scaled down, deleted, or dropped from the manifests that GitOps applies."""

    kind: str
    name: str
    scope: Scope
    machines: int | None
    """The pool's current number of machines. None if the manifests do not determine it."""
    deleted: int | None
    """The number of machines that will be deleted. 0 if the pool is dropped from the manifests but not pruned.

    None if all its machines are deleted and their number is unknown.
    """
    why: str


class PoolAddition(Document):
    """A pool that the commits scale up or add."""

    kind: str
    name: str
    scope: Scope
    added: int
    """The number of machines that will be added. Each needs a free host."""
    why: str


class Step(Document):
    """Something that happens before, during or after the rollout."""

    text: str
    command: str = ""
    """Empty if it needs none."""


class Starter(StrEnum):
    """What starts a rollout. With `sync`, no gate is known to hold Cluster API. `trigger` includes the backstop."""

    SYNC = "sync"
    TRIGGER = "trigger"
    BACKSTOP = "backstop"
    PERSON = "person"
    UNKNOWN = "unknown"


class Start(Step):
    """How the rollout starts once the commits are applied."""

    by: Starter


class Course(Document):
    """What happens before, between and after the replacements."""

    start: Start | None = None
    """None without commits, if the rollout is not feasible, or if no machine goes by itself."""
    waits: tuple[Step, ...] = ()
    """The windows, soak times and approvals."""
    afterwards: tuple[Step, ...] = ()
    """What is left for a person once the commits have been rolled out."""
    storage: tuple[str, ...] = ()
    """What each `storage` entry does with the copies on a replaced machine."""
    settings: tuple[str, ...] = ()
    """The checks, hooks, storage steps and permissions. For commits, only JSON and YAML have them."""


class Plan(Document):
    """The rollout plan for one cluster."""

    cluster: str
    namespace: str
    looked_at: datetime | None
    """The time of the poll. None if no cluster was queried, in which case machine names are unknown."""
    commits: str
    """The git range that is assumed to be applied. Empty for the cluster's current state."""
    decision: str
    """What a run's preflight step would decide, such as `roll` (start the rollout), `converged` or `refused`.

    Without a cluster, it follows from the files alone: `roll`, `scaling` or `refused`. Empty if that cannot be told.
    """
    exit: int
    """The exit code, which is 3 if the rollout is not feasible."""
    sentence: str
    version_from: tuple[str, ...]
    version_to: tuple[str, ...]
    talos_from: tuple[str, ...] = ()
    """The releases of Talos that `commits` takes from the replaced pools, as far as the files show them."""
    talos_to: tuple[str, ...] = ()
    left: TimeLeft | None
    """The estimated remaining time, or None if there is no estimate."""
    pools: tuple[PoolPlan, ...]
    """The pools that have machines to replace.

    If `enforced` is true they are listed in rollout order; otherwise they roll out in parallel.
    """
    course: Course = Course()
    insights: Findings
    enforced: bool = False
    """True if the admission policy blocks each machine's removal until a run permits it."""
    gate: GateStatus | None = None
    """The gate's state, as `status` reports it. None in watch mode or if no cluster was queried."""
    removals: tuple[PoolRemoval, ...] = ()
    additions: tuple[PoolAddition, ...] = ()
    unread: tuple[str, ...] = ()
    """Objects or changes that may replace further machines but could not be evaluated."""
    not_checked: tuple[str, ...] = ()
    """Templates that the commits newly reference, and that may exist only outside the repository."""
    sequential: bool = False
    """True if Cluster API itself upgrades the pools one after another, as for a new `spec.topology.version`."""
    files: tuple[ChangedFile, ...] = ()
    """The files that `commits` changes. Empty in a list of clusters, whose document has them."""
    hosts: tuple[str, ...] = ()
    """The hosts that `commits` removes or powers off. Empty in a list of clusters too."""
    application_charts: tuple[str, ...] = ()
    """The changed charts that were not rendered. Nothing about them points to Cluster API, so they are not unread."""


class Commits(Document):
    """The result of `plan` for a range of git commits, computed from the files alone without contacting a cluster."""

    commits: str
    exit: int
    """The exit code of the `plan` command. It is 3 if the rollout is not feasible."""
    clusters: tuple[Plan, ...]
    """The clusters that have machines to replace, remove or add."""
    insights: Findings
    unread: tuple[str, ...] = ()
    """Changes that may replace machines but that `plan` could not evaluate.

    If this list is not empty, the commits may affect machines even if `clusters` is empty.
    """
    files: tuple[ChangedFile, ...] = ()
    """Every file that the commits change. If one is unread, `unread` is not empty."""
    hosts: tuple[str, ...] = ()
    """The hosts that the commits remove or power off. Which machines they have is unknown, so they are unread too."""
    application_charts: tuple[str, ...] = ()
    """The changed charts that were not rendered. Nothing about them points to Cluster API, so they are not unread."""
