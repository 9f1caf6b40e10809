"""The volumes of a step's pod: a writable /tmp, and the Secrets that the step reads as files.

Every Secret volume is optional. Kubernetes would not start a pod whose required Secret is missing, and the step could
then not report the problem. A `verb` is the step's subcommand of `python -m guards`, such as `preflight`.
"""

from collections.abc import Iterable

from hera.workflows import EmptyDirVolume, SecretVolume, models

from guards.shared.check_specs import SECRETS_FOLDER
from guards.shared.naming import HOSTS_FOLDER, NOTIFY_FOLDER, TALOS_FOLDER
from guards.shared.workload_access import KUBECONFIGS_SECRET
from workflows.manifests import checks, settings
from workflows.site import Site


def build_tmp_volume() -> EmptyDirVolume:
    """Return the in-memory /tmp volume.

    A Talos key may pass through it and must never reach a disk. A step writes about 100 KiB at most.
    """
    return EmptyDirVolume(name="tmp", mount_path="/tmp", medium="Memory", size_limit=models.Quantity(root="16Mi"))  # noqa: S108 - in the pod


def build_notification_volumes(site: Site) -> list[SecretVolume]:
    """Return the volumes of the notification Secrets.

    They are optional: the step reports a missing one and keeps running.
    """
    secrets = site.notify_secrets
    if len(secrets) > settings.MAX_MOUNTED_SECRETS:
        secrets = ("{{inputs.parameters.notifySecret}}",)  # only the Secret of the run's own cluster
    return _secret_volumes("notify", NOTIFY_FOLDER, secrets)


def build_check_volumes(site: Site, verb: str) -> list[SecretVolume]:
    """Return the pod volumes that mount the Secrets of the health checks and preconditions.

    The volumes are optional, so the pod starts even if a Secret is missing. The affected check then fails and reports
    why, and the run can still replace a broken machine.
    """
    names = checks.required_secret_names(site, include_checks=verb != "preflight")
    if site.enforced:
        # Mounted even if no check uses it, so that runs can read Node heartbeats after `connect` without a new export.
        names = sorted({*names, KUBECONFIGS_SECRET})
    volumes = _secret_volumes("checks", SECRETS_FOLDER, names)
    if site.hosts.reboot_freed:  # the `hosts` precondition asks the hosts who they are
        volumes.append(_secret_volume("hosts", HOSTS_FOLDER, site.remediation.talos_secret))
    return volumes


def build_talos_volume(site: Site) -> SecretVolume:
    """Return the volume with the Talos credentials.

    It is optional, because a cluster without one simply gets no remediation.
    """
    return _secret_volume("talos", TALOS_FOLDER, site.remediation.talos_secret)


def backstop_volumes(
    url_secrets: Iterable[str], kubeconfig_secrets: Iterable[str], talos_secrets: Iterable[str]
) -> list[EmptyDirVolume | SecretVolume]:
    """Return the volumes of a step of the backstop, given the names of its Secrets."""
    return [
        build_tmp_volume(),
        *_secret_volumes("notify", NOTIFY_FOLDER, url_secrets),
        *_secret_volumes("checks", SECRETS_FOLDER, kubeconfig_secrets),
        *_secret_volumes("talos", TALOS_FOLDER, talos_secrets),
    ]


def _secret_volumes(prefix: str, folder: str, secrets: Iterable[str]) -> list[SecretVolume]:
    """Return a volume for each Secret, named PREFIX-1, PREFIX-2 and so on, and mounted at FOLDER/SECRET."""
    return [
        _secret_volume(f"{prefix}-{number}", f"{folder}/{name}", name) for number, name in enumerate(secrets, start=1)
    ]


def _secret_volume(name: str, path: str, secret: str) -> SecretVolume:
    return SecretVolume(
        name=name, mount_path=path, read_only=True, secret_name=secret, default_mode=0o440, optional=True
    )
