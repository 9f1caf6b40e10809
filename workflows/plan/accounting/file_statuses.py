"""Derive the status and the reason that `plan --files` prints for a changed file."""

from collections.abc import Iterator

from guards.core.wording import join_truncated
from workflows.plan.accounting.kinds import Role, classify_resource
from workflows.plan.accounting.model import (
    Doubt,
    FileClassification,
    FileStatus,
    GitRange,
    ObjectDiff,
)
from workflows.verify.objects import Object


def classify_by_differences(differences: list[ObjectDiff]) -> Iterator[FileClassification]:
    """Yield a status for each file that changes objects. It is unrelated if they are only applications or data."""
    changed_objects: dict[str, list[Object]] = {}
    for difference in differences:
        for path in difference.changed_files:
            changed_objects.setdefault(path, []).append(difference.latest_object)

    for path, manifests in changed_objects.items():
        is_harmless = all(classify_resource(manifest) in (Role.APPLICATION, Role.DATA) for manifest in manifests)
        kinds = join_truncated(sorted({manifest.kind for manifest in manifests}))
        status = FileStatus.UNRELATED if is_harmless else FileStatus.UNDERSTOOD
        yield FileClassification(path, status, f"changes {kinds}")


def classify_by_doubts(doubts: list[Doubt], commits: GitRange) -> Iterator[FileClassification]:
    for doubt in reversed(doubts):  # so that a file keeps its first doubt
        needs_no_prefix = doubt.changed_files == {doubt.subject_name} or doubt.message.startswith(doubt.subject_name)
        reason = doubt.message if needs_no_prefix else f"{doubt.subject_name}: {doubt.message}"
        # A doubt has no files if its cause is, for example, a new folder from which an Application is generated.
        # All changed files are then marked as unread.
        for path in doubt.changed_files or commits.changed_files:
            yield FileClassification(path, FileStatus.UNREAD, reason)
