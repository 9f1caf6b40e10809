"""The findings about a commit, which `verify` and `plan --git` print, and the catalogue of their rules."""

from dataclasses import dataclass, field, replace
from enum import StrEnum

from guards.shared.located import SourceLocation
from guards.shared.messages.advised_runs import AdvisedRun
from guards.shared.messages.remedies import Remedy
from workflows.gitops.objects import Object
from workflows.terminal import shell

NO_PLACE = SourceLocation("", 0)
"""The place of a finding about a live cluster, which has no file."""


class Severity(StrEnum):
    ERROR = "error"
    WARNING = "warning"
    """A problem that cannot be confirmed from the tree, or that applies only sometimes.

    It does not affect the exit code.
    """
    INFO = "info"
    """No problem, but a fact about the commit. Only `plan` prints it."""


@dataclass(frozen=True, slots=True)
class VerifyFinding:
    """A violation of one of the `RULES`, at a line of a file in the repository."""

    rule: str
    severity: Severity
    place: SourceLocation
    subject: str  # `Kind namespace/name`, or the path of a file
    description: str  # the message, with the actual and the expected state
    next_command: str  # safe to paste, because values from the tree are quoted
    run: AdvisedRun | None = field(default=None, compare=False)  # the run that `next_command` submits, if any
    missing_kind: str = field(default="", compare=False)  # the kind of the object that a dangling reference names
    unchecked_object: str = field(default="", compare=False)
    """The target of a reference, if the finding only says that it may be applied from elsewhere."""
    object_kind: str = field(default="", compare=False)  # this and the name are set if the subject is an object
    object_name: str = field(default="", compare=False)
    impact: str = field(default="", compare=False)  # whole sentences on the consequence, and on how to avoid it
    override: Remedy | None = field(default=None, compare=False)  # allows the change anyway, and wipes its machines

    @property
    def message(self) -> str:
        """The message, beginning with the affected object."""
        if self.impact or self.description.startswith(self.subject):
            return self.description
        return f"{self.subject}: {self.description}"


def make_error(rule: str, subject: Object | str, place: SourceLocation, text: str, *, next: str = "") -> VerifyFinding:
    """Return an error. `next` is the command suggested to the user; by default it opens the file at the line."""
    error = VerifyFinding(rule, Severity.ERROR, place, str(subject), text, next or edit_command(place))
    return error if isinstance(subject, str) else replace(error, object_kind=subject.kind, object_name=subject.name)


def edit_command(place: SourceLocation) -> str:
    return f"${{EDITOR:-vi}} +{place.line} {shell.quote_path(place.path)}"


def make_warning(
    rule: str, subject: Object | str, place: SourceLocation, text: str, *, next: str = ""
) -> VerifyFinding:
    error = make_error(rule, subject, place, text, next=next)
    return replace(error, severity=Severity.WARNING)


def make_notice(severity: Severity, rule: str, place: SourceLocation, text: str, *, impact: str) -> VerifyFinding:
    """Return a finding about what a change does, whose `text` names the objects. At `NO_PLACE`, it has no command."""
    command = edit_command(place) if place.path else ""
    return VerifyFinding(rule, severity, place, place.path, text, command, impact=impact)


def build_and_verify_command(build_command: str) -> str:
    """Return a shell command that builds manifests with an external tool and then runs `verify` on the result.

    It is suggested for manifests that `verify` cannot build itself. `build_command` prints them, as `helm template`
    does. The result goes to a temporary folder outside the repository, because it may contain Secrets.
    """
    return f'built=$(mktemp -d) && {build_command} > "$built/all.yaml" && capi-rollout verify "$built"'


RULES = {
    "not-yaml": "every YAML file parses and has no duplicate keys",
    "build": "every kustomization builds, and every applied path exists",
    "unread": "verify can evaluate what decides a rollout: replacements, charts, a ClusterClass, the control plane",
    "unlisted": "every object in a kustomized folder is listed in a kustomization",
    "twice": "an object is applied once, by one Application, Kustomization or HelmRelease",
    "malformed": "the relevant fields have the type that Cluster API expects; no API group or kind is misspelt",
    "waves": "applied in order: bootstrap template, then MachineDeployment, then control plane",
    "health-override": "applying the control plane does not wait for the health of a MachineDeployment",
    "strategy": "rollout strategy is RollingUpdate, not OnDelete (for gated workers a warning)",
    "max-surge": "maxSurge is 0: there is no spare machine",
    "max-unavailable": "MachineDeployment: maxUnavailable is 1 after resolving it against replicas",
    "control-plane-size": "control plane: 3 replicas or more",
    "health-check": "a MachineHealthCheck gives a machine the time that bare metal needs to boot",
    "talos-patch": "every Talos patch is valid and keeps the machine configuration; turning on an add-on is a warning",
    "talos-version": "the Kubernetes version, the installer and talosVersion fit Talos' support matrix",
    "version-skew": "a version is vX.Y.Z, and fits the control plane, the name of the OS image and kubeadm's commands",
    "removed-flag": "no Kubernetes component gets a removed flag or feature gate, or a locked gate's other value",
    "provider-version": "the provider serves the API version, and kubeadm's can roll out a new Kubernetes (a warning)",
    "minor-skip": "a control plane goes up by one minor version at most (compared with git)",
    "downgrade": "a control plane does not go down (compared with git; a warning for one minor version, and for etcd)",
    "missing-image": "every image reference is valid",
    "reference": "every referenced template, Cluster and control plane exists",
    "missing-template": "a changed or rolling pool has its templates (compared with git)",
    "immutable": "a changed template has a new name, and immutable fields are unchanged (compared with git)",
    "parallel-deployments": "a commit deletes no pool; in watch mode it rolls one MachineDeployment at most",
    "teardown": "a commit removes no host in use, Namespace or CRD with machines, nor a cluster with its protection",
    "lock": "the WorkflowTemplate takes one lock per cluster, in `mutexes`",
    "md-upsert": "a change of a MachineDeployment starts no run by itself",
    "plaintext-secret": "no Secret is in git unencrypted",
    "secret-build": "every encrypted Secret reaches the cluster, decrypted",
    "namespace": "no `namespace:` of a build moves an object out of the namespace it names",
    "gate": "the whole gate is synced with the pools, and can hold each supported pool that is not exempt",
    "export": "`export` accepts the config file, and would change no object",
    "safeguard": "no window, approval, `trigger: false`, `storage` or `checks` is lost (compared with git; a warning)",
    "protect": "`protect` admits each deletion and scale-down (compared with git)",
    "storage-setup": "no `storage` entry says that the disks are kept if the provider erases them",
    "no-window": "a maintenance window outlasts the fixed delays before a replacement",
    "cluster-name": "the config file names no missing Cluster while a Cluster of the tree has no entry",
    "no-effect": "no machine is replaced for an edit to Talos' bootstrap manifests (compared with git; a warning)",
}
"""The requirement that each rule checks, by rule id."""
