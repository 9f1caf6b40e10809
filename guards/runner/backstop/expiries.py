"""Read the expiry dates of a cluster's credentials, without connecting to anything.

A missing or malformed credential is skipped. `capi-rollout doctor` reports it, and so does a run that needs it.
"""

from collections.abc import Iterator, Mapping
from contextlib import suppress
from datetime import datetime
from pathlib import Path

from guards.checks.outcome import UnusableCredential
from guards.checks.session import embedded_certificates
from guards.core.notifications.backstop.expiries import ExpiryDates, expiry_findings
from guards.core.poll import Poll
from guards.core.verdict import Finding
from guards.shared.naming import talosconfig_key
from guards.talos.certificate import latest_expiry, parse_pem
from guards.talos.ports import BadCredential
from guards.talos.talosconfig import client_certificate


def read_expiry_dates(
    talosconfigs: Mapping[str, bytes], kubeconfigs: Mapping[str, bytes], machines: Mapping[str, datetime]
) -> ExpiryDates:
    """Return the expiry dates in these files, which are keyed by the name of their Secret.

    `machines` has the expiry dates of the Machines' certificates, which are passed through.
    """
    talos_client_expiries = {}
    kube_client_expiries = {}
    ca_expiries = {}
    for secret, content in talosconfigs.items():
        with suppress(BadCredential, ValueError):
            talos_client_expiries[secret] = parse_pem(client_certificate(content)).not_after

    for secret, content in kubeconfigs.items():
        with suppress(UnusableCredential, ValueError):
            ca_bundle, client_pem = embedded_certificates(content)
            if client_pem:
                kube_client_expiries[secret] = parse_pem(client_pem).not_after
            ca_expiries[secret] = latest_expiry(ca_bundle)  # during a rotation, the bundle still has the old CA
    return ExpiryDates(talos_client_expiries, kube_client_expiries, ca_expiries, machines)


def find_expiring_credentials(talos_folder: Path, kubeconfig_folder: Path, poll: Poll) -> Iterator[Finding]:
    """Yield the credentials that expire soon. Each of the two folders has a subfolder for each mounted Secret."""
    snapshot = poll.snapshot
    # A Cluster's kubeconfig has the same Secret key as its talosconfig.
    key = talosconfig_key(snapshot.cluster.namespace, snapshot.cluster.name)
    machine_expiries = {}
    for machine in snapshot.machines:
        if machine.certificates_expire_at and not machine.deleting_since:
            machine_expiries[machine.name] = machine.certificates_expire_at

    talosconfigs = _read_secret_files(talos_folder, key)
    kubeconfigs = _read_secret_files(kubeconfig_folder, key)
    dates = read_expiry_dates(talosconfigs, kubeconfigs, machine_expiries)
    return expiry_findings(dates, poll.parameters, snapshot.server_time)


def _read_secret_files(folder: Path, key: str) -> dict[str, bytes]:
    """Return the content of `key` in each mounted Secret that has it, by the Secret's name."""
    files = {}
    for path in sorted(folder.glob(f"*/{key}")):
        with suppress(FileNotFoundError):  # kubelet is updating the mount
            files[path.parent.name] = path.read_bytes()
    return files
