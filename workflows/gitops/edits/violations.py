"""The form in which the schema checks and the webhook checks say why the API server rejects a manifest."""

from dataclasses import dataclass

from workflows.gitops.edits.values import FieldPath, format_field_path


@dataclass(frozen=True, slots=True)
class AdmissionViolation:
    """A reason for the API server to reject an object."""

    field_path: FieldPath
    message: str  # completes a sentence that begins with the field's path
    is_certain: bool = True  # False if it depends on the release or the feature gates of the installed provider
    rule: str = "malformed"

    def __str__(self) -> str:
        return f"{format_field_path(self.field_path)} {self.message}"


def feature_gate_violation(path: FieldPath, gate: str) -> AdmissionViolation:
    """Return the violation to a field that is rejected unless a feature gate is on, which git does not show."""
    return AdmissionViolation(path, f"needs Cluster API's feature gate {gate}", is_certain=False, rule="unread")
