"""Which credentials and certificates of a cluster expire soon, for the backstop and `doctor`."""

from collections.abc import Iterator, Mapping
from dataclasses import dataclass, field
from datetime import datetime, timedelta

from guards.core.verdict import Finding
from guards.core.wording.commands import submit_without_a_poll
from guards.parameters import Parameters, Scope
from guards.shared.messages.cli_hints import cli_hint
from guards.shared.messages.remedies import Remedy, Step, new_run_remedy, safe_remedy
from guards.shared.naming import talosconfig_key
from guards.shared.workload_access import KUBECONFIGS_SECRET

EXPIRY_WARNING_PERIOD = timedelta(days=14)
"""How long before its expiry a credential or certificate is reported."""


@dataclass(frozen=True, slots=True)
class ExpiryDates:
    """The expiry dates of one cluster's credentials, each keyed by the name of its Secret."""

    talosconfigs: Mapping[str, datetime] = field(default_factory=dict)
    kubeconfig_clients: Mapping[str, datetime] = field(default_factory=dict)
    kubeconfig_authorities: Mapping[str, datetime] = field(default_factory=dict)
    machine_certificates: Mapping[str, datetime] = field(default_factory=dict)
    """When each control-plane Machine's certificates expire, by name. Deleting Machines are left out."""


@dataclass(frozen=True, slots=True, kw_only=True)
class _Expiry:
    """A credential or certificate that expires, and how to renew it."""

    key: str  # identifies its finding from one day to the next
    subject: str
    at: datetime
    remedy: Remedy


def expiry_findings(dates: ExpiryDates, parameters: Parameters, now: datetime) -> Iterator[Finding]:
    """Yield a finding for each credential or certificate that has expired, or will soon."""
    for expiry in _list_expiries(dates, parameters):
        if expiry.at - now <= EXPIRY_WARNING_PERIOD:
            verb = "expired" if expiry.at <= now else "will expire"
            text = f"{expiry.subject} {verb} at {expiry.at:%Y-%m-%d %H:%M} UTC"
            key = f"{expiry.key} expired" if expiry.at <= now else expiry.key  # the worse state is news
            yield Finding("expiring", text, remedies=(expiry.remedy,), key=key)


def _list_expiries(dates: ExpiryDates, parameters: Parameters) -> Iterator[_Expiry]:
    """Yield every credential, and the control-plane certificates that expire first."""
    file_name = talosconfig_key(parameters.cluster_namespace, parameters.cluster_name)
    for secret, expires_at in dates.talosconfigs.items():
        subject = f"the Talos credential {file_name} in Secret {secret}"
        issue = f"talosctl -n CONTROL_PLANE_ADDRESS config new --roles=os:operator --crt-ttl=720h {file_name}"
        remedy = _store_secret_remedy(parameters, secret, file_name, Step("issue another", issue))
        yield _Expiry(key=f"talos {secret}", subject=subject, at=expires_at, remedy=remedy)

    for secret, expires_at in dates.kubeconfig_clients.items():
        subject = f"the client certificate of kubeconfig {file_name} in Secret {secret}"
        remedy = _new_kubeconfig_remedy(parameters, secret, file_name)
        yield _Expiry(key=f"client {secret}", subject=subject, at=expires_at, remedy=remedy)

    for secret, expires_at in dates.kubeconfig_authorities.items():
        subject = f"the CA of kubeconfig {file_name} in Secret {secret}"
        remedy = _new_kubeconfig_remedy(parameters, secret, file_name, Step("rotate the workload cluster's CA"))
        yield _Expiry(key=f"ca {secret}", subject=subject, at=expires_at, remedy=remedy)

    if dates.machine_certificates:
        machine = min(sorted(dates.machine_certificates), key=lambda name: dates.machine_certificates[name])
        expires_at = dates.machine_certificates[machine]
        subject = f"the certificates of Machine {machine}"
        yield _Expiry(key="control-plane", subject=subject, at=expires_at, remedy=_rotation_remedy(parameters))


def _new_kubeconfig_remedy(parameters: Parameters, secret: str, file_name: str, *earlier_steps: Step) -> Remedy:
    """Return the remedy that replaces the kubeconfig in this Secret."""
    if secret != KUBECONFIGS_SECRET:  # `connect` does not write a user's own Secret
        save = Step(f"save a new kubeconfig as {file_name}")
        return _store_secret_remedy(parameters, secret, file_name, *earlier_steps, save)
    connect = cli_hint("connect", f"{parameters.cluster_namespace}/{parameters.cluster_name}")
    return safe_remedy("connect the cluster again", connect, *earlier_steps)


def _store_secret_remedy(parameters: Parameters, secret: str, file_name: str, *earlier_steps: Step) -> Remedy:
    """Return the remedy that stores the file in the Secret. It uses a patch, to keep the keys of the other clusters."""
    kubectl = f"kubectl -n {parameters.workflow_namespace}"
    print_secret = f"{kubectl} create secret generic {secret} --from-file={file_name} --dry-run=client -o json"
    command = f"{print_secret} | {kubectl} patch secret {secret} --patch-file /dev/stdin"
    return safe_remedy("store it", command, *earlier_steps)


def _rotation_remedy(parameters: Parameters) -> Remedy:
    """Return the remedy that renews the control plane's certificates by replacing its machines."""
    commit = Step("unless the control plane is outdated already, set its certificatesExpiryDays to 21 or more")
    submit = submit_without_a_poll(parameters, Scope.CONTROL_PLANE)
    return new_run_remedy(submit, commit, text="start a run, unless one is active")
