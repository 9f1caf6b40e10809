"""The exact wording and line numbers of validation error messages, tested on a small model."""

from typing import Annotated

import pytest
from pydantic import Field, ValidationError, field_validator

from guards.shared.yaml_reading import parse_documents
from workflows.site.sections.forms import DNS_LABEL, PATTERN_DESCRIPTIONS, ConfigSection, Name
from workflows.yamls.mistakes import format_validation_errors


class Pool(ConfigSection):
    pool_name: Name
    replicas: Annotated[int, Field(ge=1, le=9)] = 1
    paused: bool = False
    labels: dict[str, str] = Field(default={})

    @field_validator("replicas")
    @classmethod
    def _odd(cls, given: int) -> int:
        if given % 2 == 0:
            raise ValueError(f"replicas is {given}, expected an odd number")
        return given


class Cluster(ConfigSection):
    pools: tuple[Pool, ...] = Field(default=(), strict=False)
    control_plane: Pool | None = None


class File(ConfigSection):
    clusters: tuple[Cluster, ...] = Field(default=(), strict=False)


def told(text: str) -> list[str]:
    (root,) = parse_documents(text, "f")
    with pytest.raises(ValidationError) as caught:
        File.model_validate(root.to_python())
    return list(map(str, format_validation_errors(root, File, caught.value, PATTERN_DESCRIPTIONS)))


POOL = "clusters:\n- pools:\n  - poolName: a\n    "


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("- a", "f:1: the file: seen a list, expected a mapping; its keys are clusters"),
        ("cluster: {}", "f:1: cluster: unknown key, did you mean clusters?"),
        ("clusters: 3", "f:1: clusters: seen 3, expected a list"),
        ("clusters:\n- 3", "f:2: clusters[0]: seen 3, expected a mapping; its keys are pools, controlPlane"),
        ("clusters:\n- {}\n- controlPlane: {}", "f:3: clusters[1].controlPlane.poolName: missing"),
        (
            "clusters:\n- controlPlane:\n    poolName: Ab",
            f"f:3: clusters[0].controlPlane.poolName: seen 'Ab', expected {PATTERN_DESCRIPTIONS[DNS_LABEL]}",
        ),
        (
            "clusters:\n- controlPlane:\n    poolName: a\n    x: 1",
            "f:4: clusters[0].controlPlane.x: unknown key, expected one of poolName, replicas, paused, labels",
        ),
        (f"{POOL}replica: 1", "f:4: clusters[0].pools[0].replica: unknown key, did you mean replicas?"),
        (f"{POOL}replicas:", "f:4: clusters[0].pools[0].replicas: seen nothing, expected an integer"),
        (f"{POOL}replicas: true", "f:4: clusters[0].pools[0].replicas: seen true, expected an integer"),
        (f"{POOL}replicas: no", "f:4: clusters[0].pools[0].replicas: seen false, expected an integer"),
        (f"{POOL}replicas: '3'", "f:4: clusters[0].pools[0].replicas: seen '3', expected an integer"),
        (f"{POOL}replicas: {{}}", "f:4: clusters[0].pools[0].replicas: seen a mapping, expected an integer"),
        (f"{POOL}replicas: 0", "f:4: clusters[0].pools[0].replicas: seen 0, expected 1 or more"),
        (f"{POOL}replicas: 11", "f:4: clusters[0].pools[0].replicas: seen 11, expected 9 or less"),
        (f"{POOL}replicas: 2", "f:4: clusters[0].pools[0].replicas: replicas is 2, expected an odd number"),
        (f"{POOL}paused: 1", "f:4: clusters[0].pools[0].paused: seen 1, expected true or false"),
        (f"{POOL}labels: x", "f:4: clusters[0].pools[0].labels: seen 'x', expected a mapping"),
        (
            f"{POOL}labels:\n      b: 1",
            "f:5: clusters[0].pools[0].labels.b: seen 1, expected a string (quote it if it looks like a number)",
        ),
    ],
)
def test_error_message_has_line_key_path_and_expected_value(text: str, expected: str) -> None:
    assert told(text) == [expected]


def test_errors_are_reported_in_file_order() -> None:
    assert told("clusters:\n- pools:\n  - {}\n  - poolName: a\n    z: 1\n- pools: 1\n  a: 1\nb: 1") == [
        "f:3: clusters[0].pools[0].poolName: missing",
        "f:5: clusters[0].pools[1].z: unknown key, expected one of poolName, replicas, paused, labels",
        "f:6: clusters[1].pools: seen 1, expected a list",
        "f:7: clusters[1].a: unknown key, expected one of pools, controlPlane",
        "f:8: b: unknown key, expected one of clusters",
    ]


def test_error_in_aliased_value_is_reported_once() -> None:
    """An error in a value that YAML aliases reuse is reported once, at the anchor, under the value's shortest key path.

    Several errors on one line are reported separately.
    """
    shared = "clusters:\n- pools:\n  - &p {poolName: A, replicas: 0, paused: 1}\n  - *p\n- controlPlane: *p\n"
    assert told(shared) == [
        "f:3: clusters[1].controlPlane.poolName: seen 'A', expected up to 63 lowercase letters, digits and hyphens",
        "f:3: clusters[1].controlPlane.replicas: seen 0, expected 1 or more",
        "f:3: clusters[1].controlPlane.paused: seen 1, expected true or false",
    ]


def test_top_level_error_is_reported_at_document_start() -> None:
    assert told("# note\n- a\n") == ["f:2: the file: seen a list, expected a mapping; its keys are clusters"]
