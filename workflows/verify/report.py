"""The result of a `verify` run, from which the output and the exit code are derived."""

from dataclasses import dataclass

from workflows.verify.findings import Severity, VerifyFinding


@dataclass(frozen=True, slots=True)
class VerifyReport:
    """The result of verify: findings sorted by file and line, and counts of what was checked."""

    findings: tuple[VerifyFinding, ...]
    file_count: int
    checked_object_count: int
    """The number of objects that `verify` checked.

    Objects that the repository contains but never deploys are not counted.
    """
    comparison_error: str = ""
    """The reason why the changes since the `--since` commit were not verified. Empty if they were."""
    fetch_command: str = ""
    """The git command that fetches the `--since` commit, if the clone lacks it."""
    is_unchanged: bool = False
    """Whether the working tree is identical to the `--since` commit, so that there was no change to verify."""
    undeployed_object_count: int = 0
    """The number of objects that are of a checked kind, but that nothing in the repository deploys."""
    excluded_file_count: int = 0
    """The number of YAML files that the user excluded."""
    omitted_finding_count: int = 0
    """The number of findings that are omitted because they are outside the files named on the command line."""
    unverified_paths: tuple[str, ...] = ()
    """The files named on the command line that are not YAML files which the repository uses."""

    skipped_check_messages: tuple[str, ...] = ()
    """A line for each rule that lacked an input, such as the network or talosctl."""
    unset_safeguard_messages: tuple[str, ...] = ()
    """Lines about the safeguards that a config file does not mention."""

    def count_findings(self, level: Severity) -> int:
        return sum(1 for finding in self.findings if finding.severity is level)
