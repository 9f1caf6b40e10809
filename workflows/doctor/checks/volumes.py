"""Check that rollout.yaml accounts for every bound volume.

A volume is accounted for if `storage` or `volumes` says what protects its data during a replacement. A cluster's survey
lists the other volumes as questions, each with the config lines that would answer it.
"""

from collections.abc import Iterator

from workflows.connect.detect import local_claims_note
from workflows.connect.volumes import VolumeSurvey
from workflows.doctor.facts import DoctorFacts
from workflows.doctor.rows import ResultRow, Severity, good, warning_row


def check_volumes(facts: DoctorFacts) -> Iterator[ResultRow]:
    """Report each cluster's unaccounted volumes, or the error if its volumes could not be read."""
    for cluster, survey in facts.volume_surveys.items():
        if isinstance(survey, str):
            message = f"{cluster}: its volumes could not be read from this machine: {survey}"
            yield warning_row(message, f"capi-rollout drill --cluster {cluster}")
        else:
            yield from _report_survey(cluster, survey)
    if not facts.volume_surveys:
        yield good("not enabled: runs read no volumes without enforce and preconditions.allVolumes")


def _report_survey(cluster: str, survey: VolumeSurvey) -> Iterator[ResultRow]:
    """Yield a row for each open question. It is a failure if those volumes would hold a rollout, else a warning."""
    for question in survey.questions:
        alternatives = ";\nor ".join(remedy.text for remedy in question.remedies)
        severity = Severity.BAD if question.blocks_runs else Severity.UNKNOWN
        fix = f"{alternatives};\nthen run `capi-rollout install`"
        yield ResultRow(severity, f"{cluster}: {question.message}", fix)
    if survey.local_volume_claims:
        yield warning_row(f"{cluster}: {local_claims_note(survey.local_volume_claims, held=True)}")

    is_empty = survey == VolumeSurvey()
    if is_empty:
        yield good(f"{cluster}: every bound volume is accounted for")
