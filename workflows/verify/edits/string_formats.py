"""Check the strings in a Cluster API spec whose format the API server enforces, although the schema does not state it.

For example, `nodeDrainTimeout: ten minutes` is a valid string, but is rejected because it is not a duration. A value
that is filled in later, such as `${TIMEOUT}`, is not checked.
"""

import re
from collections.abc import Iterator
from typing import Any, NamedTuple

from workflows.verify.edits import kubeadm
from workflows.verify.edits.values import FieldPath, dict_at, has_placeholder, list_at
from workflows.verify.edits.violations import AdmissionViolation

_DURATION = r"[-+]?(0|((\d+\.?\d*|\.\d+)(ns|us|µs|ms|s|m|h))+)"


class _StringFormat(NamedTuple):
    """A format that the API server requires of some string fields, although their schema does not state it."""

    path_pattern: str
    """Selects the fields by their dotted path."""
    value_pattern: str
    problem: str


_STRING_FORMATS = (
    _StringFormat(
        path_pattern=(
            r"(\.node\w+Timeout|\.retryPeriod|\.minHealthyPeriod|\.timeoutForControlPlane"
            r"|discovery\.timeout|\.\d+\.ttl)$"
        ),
        value_pattern=_DURATION,
        problem="must be a duration such as 10m",
    ),
    _StringFormat(
        path_pattern=r"bootstrapTokens\.\d+\.token$",
        value_pattern=r"[a-z0-9]{6}\.[a-z0-9]{16}",
        problem="must be a bootstrap token",
    ),
    _StringFormat(
        path_pattern=r"machineNaming(Strategy)?\.template$",
        # Name characters and `{{ }}` expressions, of which one is `{{ .random }}`.
        value_pattern=r"(?=.*\{\{ \.random \}\})([-.a-z0-9]|\{\{[^}]*\}\})*",
        problem="must contain {{ .random }}, and give a valid name",
    ),
    _StringFormat(
        path_pattern=r"^spec\.template\.spec\.version$",
        # Only a text that starts like a version, with `v` and a digit, is checked here.
        value_pattern=r"(?!v\d)(?s:.*)|v\d+\.\d+\.\d+([-+].+)?",
        problem="must be of the form vX.Y.Z",
    ),
    _StringFormat(
        path_pattern=r"dns\.imageTag$",
        # Empty, or starting like a version.
        value_pattern=r"|v?\d.*",
        problem="must be a version of CoreDNS",
    ),
    _StringFormat(
        path_pattern=r"(dns|etcd\.local)\.imageTag$",
        value_pattern=r"[-\w.]*",
        problem="must be an image tag",
    ),
    _StringFormat(
        path_pattern=r"\.(maxUnavailable|maxInFlight)$",
        value_pattern=r"-?\d+%",
        problem="must be a whole number or a percentage",
    ),
)
# Kubernetes allows 63 characters in a label's name and 253 in its prefix, including the first and the last one.
_LABEL_NAME = r"[A-Za-z0-9]([-\w.]{0,61}[A-Za-z0-9])?"
_LABEL_KEY = rf"([a-z0-9]([-.a-z0-9]{{0,251}}[a-z0-9])?/)?{_LABEL_NAME}"


def check_string_formats(value: Any, path: FieldPath) -> Iterator[AdmissionViolation]:
    """Check every string at or below `path` against the entries of `_STRING_FORMATS` that match its path."""
    if isinstance(value, str) and not has_placeholder(value):
        path_text = ".".join(map(str, path))
        for path_pattern, value_pattern, problem in _STRING_FORMATS:
            if re.search(path_pattern, path_text) and not re.fullmatch(value_pattern, value):
                yield AdmissionViolation(path, problem)
    elif path[-1] not in (*kubeadm.ARGUMENT_KEYS, "metadata", "value"):  # their keys are the user's
        children: list[tuple[str | int, Any]] = [*dict_at(value).items(), *enumerate(list_at(value))]
        for key, child in children:
            yield from check_string_formats(child, (*path, key))


def check_labels(spec: Any) -> Iterator[AdmissionViolation]:
    """Object to each label of the spec's Machine template that has an invalid key or value."""
    for path in (("template", "metadata", "labels"), ("machineTemplate", "metadata", "labels")):
        for key, value in dict_at(spec, *path).items():
            text = value if isinstance(value, str) else ""
            is_valid_key = has_placeholder(key) or re.fullmatch(_LABEL_KEY, key, re.ASCII)
            is_valid_value = has_placeholder(text) or re.fullmatch(f"({_LABEL_NAME})?", text, re.ASCII)
            if not (is_valid_key and is_valid_value):
                yield AdmissionViolation(("spec", *path, key), "is not a valid label")
