"""Which credentials and certificates of a cluster expire soon, for the backstop and `doctor`."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from guards.core.gate.commands import submit_without_a_poll
from guards.core.verdict import Finding
from guards.parameters import Parameters, Scope
from guards.shared.cli_hints import cli_hint
from guards.shared.naming import talosconfig_key
from guards.shared.remedies import Remedy, Step, new_run, safe
from guards.shared.workload_access import KUBECONFIGS

NOTICE = timedelta(days=14)


@dataclass(frozen=True, slots=True)
class ExpiryDates:
    """The known dates of one cluster. Those of credentials are keyed by the name of their Secret."""

    talosconfigs: Mapping[str, datetime] = field(default_factory=dict)
    kubeconfig_clients: Mapping[str, datetime] = field(default_factory=dict)
    kubeconfig_authorities: Mapping[str, datetime] = field(default_factory=dict)
    machines: Mapping[str, datetime] = field(default_factory=dict)
    """By the name of each control-plane Machine that is not being deleted."""


def expiring(dates: ExpiryDates, parameters: Parameters, now: datetime) -> Iterator[Finding]:
    """Yield a finding for each date that is near or past. Its key is the same from one day to the next."""
    for key, subject, expires_at, remedy in _candidates(dates, parameters):
        if expires_at - now <= NOTICE:
            verb = "expired" if expires_at <= now else "will expire"
            yield Finding(
                "expiring", f"{subject} {verb} at {expires_at:%Y-%m-%d %H:%M} UTC", remedies=(remedy,), key=key
            )


def _candidates(dates: ExpiryDates, parameters: Parameters) -> Iterator[tuple[str, str, datetime, Remedy]]:
    """Yield the finding's key, a description, the expiry date and the remedy for everything that can expire."""
    file = talosconfig_key(parameters.cluster_namespace, parameters.cluster_name)
    for secret, expires_at in dates.talosconfigs.items():
        issue = f"talosctl -n CONTROL_PLANE_ADDRESS config new --roles=os:operator --crt-ttl=720h {file}"
        remedy = _storing(parameters, secret, file, Step("issue another", issue))
        yield f"talos {secret}", f"the Talos credential {file} in Secret {secret}", expires_at, remedy
    for secret, expires_at in dates.kubeconfig_clients.items():
        subject = f"the client certificate of kubeconfig {file} in Secret {secret}"
        yield f"client {secret}", subject, expires_at, _new_kubeconfig(parameters, secret, file)
    for secret, expires_at in dates.kubeconfig_authorities.items():
        remedy = _new_kubeconfig(parameters, secret, file, Step("rotate the workload cluster's CA"))
        yield f"ca {secret}", f"the CA of kubeconfig {file} in Secret {secret}", expires_at, remedy
    if dates.machines:
        expires_at, machine = min((expires_at, name) for name, expires_at in dates.machines.items())
        yield "control-plane", f"the certificates of Machine {machine}", expires_at, _rotation(parameters)


def _new_kubeconfig(parameters: Parameters, secret: str, file: str, *first: Step) -> Remedy:
    if secret != KUBECONFIGS:  # `connect` does not write a user's own Secret
        return _storing(parameters, secret, file, *first, Step(f"save a new kubeconfig as {file}"))
    connect = cli_hint("connect", f"{parameters.cluster_namespace}/{parameters.cluster_name}")
    return safe("connect the cluster again", connect, *first)


def _storing(parameters: Parameters, secret: str, file: str, *first: Step) -> Remedy:
    """Return the remedy that stores `file` in the Secret. It uses a patch, to keep the keys of the other clusters."""
    kubectl = f"kubectl -n {parameters.workflow_namespace}"
    content = f"{kubectl} create secret generic {secret} --from-file={file} --dry-run=client -o json"
    return safe("store it", f"{content} | {kubectl} patch secret {secret} --patch-file /dev/stdin", *first)


def _rotation(parameters: Parameters) -> Remedy:
    """Return the remedy that renews the control plane's certificates by replacing its machines."""
    commit = Step("unless the control plane is outdated already, set its certificatesExpiryDays to 21 or more")
    submit = submit_without_a_poll(parameters, Scope.CONTROL_PLANE)
    return new_run(submit, commit, text="start a run, unless one is active")
