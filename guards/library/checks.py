"""Evaluate a cluster's health checks for `wait_until_settled`, with the evaluator and the monitor of a run.

The checks include those of the `storage` entries. A pod reads their Secrets from its mounts, as a run's step does. With
a kubeconfig, they are read from the API server, as `doctor` does.
"""

from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from functools import partial
from pathlib import Path

from guards.checks.credentials import SecretReader, make_secret_reader, mounted_secret_reader
from guards.checks.evaluator import Evaluator
from guards.checks.monitor import CheckMonitor
from guards.checks.outcome import MAX_PARALLEL_CHECKS, CheckOutcome, CheckState, UnusableCredential
from guards.core.readings import CheckReading
from guards.exits import Exit
from guards.kube.api.connect import IN_CLUSTER
from guards.kube.api.endpoint import Connection
from guards.kube.ports import Clock, ManagementCluster
from guards.library.results import GuardError
from guards.parameters import Parameters
from guards.shared.check_specs import SECRETS_FOLDER, Check, ObjectCheck
from guards.shared.naming import GUARDS_ACCOUNT

_MOUNT_ADVICE = "Next: build the step with @script(**workflows.guard_settings(site)), from today's rollout.yaml"
_ROLE_ADVICE = f"Next: run as {GUARDS_ACCOUNT}, and apply today's export, which lets that account read it"


class CheckReader:
    """Evaluates a live cluster's checks whenever it is asked to, and remembers for how long each has passed."""

    def __init__(
        self, api: ManagementCluster, clock: Clock, parameters: Parameters, connection: Connection, run_namespace: str
    ) -> None:
        self._is_in_pod = connection.context == IN_CLUSTER
        secrets: SecretReader = _read_mounted_secret if self._is_in_pod else make_secret_reader(api, run_namespace)
        cluster = parameters.cluster_namespace, parameters.cluster_name
        checks = parameters.checks
        self._evaluators = {check: Evaluator(check, *cluster, connection, secrets) for check in checks}
        self._monitor = CheckMonitor({check: partial(self._evaluate, check) for check in checks}, clock)
        self._denials: dict[Check, str] = {}
        self._ever_read: set[Check] = set()

    def read(self) -> Mapping[Check, CheckReading]:
        """Evaluate all checks side by side, so that a slow one does not outdate the others."""
        with ThreadPoolExecutor(MAX_PARALLEL_CHECKS) as threads:
            list(threads.map(self._monitor.evaluate, self._evaluators))
        return self._monitor.readings()

    def require_access(self, checks: list[Check]) -> None:
        """Raise GuardError if one of these checks was denied, and has never been read.

        A later denial only fails the check, as in a run, because an API server that is starting denies requests too.
        """
        denied = [check for check in checks if check in self._denials and check not in self._ever_read]
        checks_by_cause: dict[str, list[str]] = {}
        for check in denied:
            checks_by_cause.setdefault(self._denials[check], []).append(f"check {check}")
        if denied:
            lines = (f"cannot evaluate {' and '.join(names)}: {cause}" for cause, names in checks_by_cause.items())
            raise GuardError("\n".join(lines), Exit.FORBIDDEN)

    def _evaluate(self, check: Check) -> CheckOutcome:
        outcome = self._evaluators[check]()
        if outcome.lacks_access:
            reads_management = isinstance(check.source, ObjectCheck) and not check.source.secret
            needs_role = reads_management and self._is_in_pod
            self._denials[check] = f"{outcome.message}. {_ROLE_ADVICE}" if needs_role else outcome.message
        elif outcome.state is not CheckState.UNKNOWN:
            self._ever_read.add(check)
        return outcome


def _read_mounted_secret(secret: str, key: str) -> bytes | None:
    """Read a key as a run's step does, but tell a Secret that is not mounted from one that lacks the key."""
    folder = Path(SECRETS_FOLDER)
    if not (folder / secret).is_dir():
        raise UnusableCredential(f"this pod does not mount Secret {secret} at {folder / secret}. {_MOUNT_ADVICE}")
    return mounted_secret_reader(folder)(secret, key)
