"""Sets up a step's remediation, which reboots or deletes stuck machines, and describes it for the step's log."""

from typing import TYPE_CHECKING

from guards.core.model import Snapshot
from guards.kube.access import MACHINE
from guards.parameters import Parameters, Remediate
from guards.runner.poller import Poller
from guards.runner.revocation import grants_permits
from guards.runner.session import LeaseSession
from guards.shared.durations import format_duration
from guards.steps.environment import Environment
from guards.steps.permissions import require_permissions
from guards.talos.ports import BadCredential, NoCredential

if TYPE_CHECKING:
    from guards.runner.remediator import Remediator


def remediation_disabled_reason(environment: Environment, parameters: Parameters) -> str | None:
    """Return why this step may not reboot or delete stuck machines, or None if that is enabled.

    This does not check whether the Talos credential is valid.
    """
    if parameters.max_remediations == 0:
        return "maxRemediations is 0"
    if parameters.repair:
        return "a repair run removes only what it permits"
    if not parameters.workflow_uid or not parameters.node_name:
        return "it does not run in a pod of a Workflow"
    if environment.talos is None:
        return "remediation is not enabled in the config file"
    try:
        environment.talos.credential()
    except BadCredential:
        return None  # its Secret can be fixed while the step runs
    except NoCredential as error:
        return str(error)
    return None


def find_credential_problem(environment: Environment, parameters: Parameters) -> str | None:
    # Imported here, so that steps without remediation never load the module.
    from guards.runner.remediation_evidence import credential_problem

    assert environment.talos is not None
    return credential_problem(environment.talos, environment.clock.now(), parameters)


def new_remediator(
    environment: Environment, poller: Poller, session: LeaseSession, snapshot: Snapshot, *, uses_lease: bool
) -> "Remediator | None":
    """Create the Remediator, which reboots or deletes stuck machines. None if this Cluster cannot have one.

    If the run may delete Machines, first check that it has the RBAC permission to do so. The class is imported here, so
    that steps without remediation never load it.
    """
    from guards.runner.remediator import Remediator

    if snapshot.no_remediation_reason:
        environment.journal.log_line(environment.clock.now(), snapshot.no_remediation_reason)
        return None
    if not uses_lease:
        return None
    assert environment.talos is not None
    parameters = session.parameters
    if parameters.remediate is Remediate.REBOOT_DELETE:
        namespace = parameters.cluster_namespace
        poller.call_with_retries(lambda: require_permissions(environment, [MACHINE], namespace, ["delete"]))
    return Remediator(
        cluster=environment.cluster,
        clock=environment.clock,
        journal=environment.journal,
        talos=environment.talos,
        session=session,
        relist=poller.relist,
    )


def describe_mode(parameters: Parameters, remediation_problem: str | None) -> str:
    """Say whether the step grants permits and remediates, for the first line of its log."""
    grants = grants_permits(parameters)
    if not remediation_problem:
        actions = "reboots or deletes" if parameters.remediate is Remediate.REBOOT_DELETE else "reboots"
        stuck_after = format_duration(parameters.stuck_after)
        remediation = f"up to {parameters.max_remediations} {actions} of machines stuck for {stuck_after}"
        return f"grants permits, {remediation}" if grants else remediation
    if not parameters.max_remediations:  # nobody has asked for remediation, so its absence needs no reason
        return "grants permits" if grants else "watch mode"
    if grants:
        return f"grants permits, no remediation ({remediation_problem})"
    return f"watch mode ({remediation_problem})"
