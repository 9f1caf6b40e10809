"""Validation of a single Talos config patch document: each fault has a line, and quotes no value."""

import pytest

from guards.judge.talos.patches import find_patch_faults
from guards.shared.versions import parse_minor_version
from guards.shared.yaml_reading import parse_documents

SECTIONS = "version, debug, persist, machine, cluster"
EMPTIED = "removes the generated configuration, so no machine could boot"
NO_VALUE = "operation has no value"
HALF = "a Talos document needs both apiVersion and kind; this patch has only one"


def said(text: str, talos: str = "v1.13") -> list[tuple[int, str]]:
    (document,) = parse_documents(text, "f")
    return [(node.place.line, fault) for node, fault in find_patch_faults(document, talos)]


@pytest.mark.parametrize(
    "text",
    [
        "version: v1alpha1\ndebug: true\npersist: true\nmachine:\ncluster: {}",
        "machine: {network: {}, $patch: ''}",
        "apiVersion: v1alpha1\nkind: HostnameConfig\nanything: 1",
        "- {op: test, path: ''}",
        "- {op: copy, from: /machine/a, path: /machine/b}",
        "- {op: move, from: /machine/a, path: /machine/b}",
        "- {op: copy, from: /machine/a, path: /machine}",
        "- {op: replace, path: /machine/a, value: null}",
        "- {op: remove, path: /cluster/a}",
    ],
)
def test_valid_talos_patch_has_no_faults(text: str) -> None:
    assert said(text) == []


@pytest.mark.parametrize(
    ("text", "expected"),
    [
        ("x" * 50, [(1, f"the strategic patch has no keys, expected a mapping of {SECTIONS}")]),
        ("kind: X", [(1, HALF)]),
        ("apiVersion: v1", [(1, HALF)]),
        ("$patch: delete", [(1, f"$patch of everything {EMPTIED}")]),
        (
            "machine: {}\nspec: {}\nnodes: {}",
            [
                (2, f"unknown key spec; expected {SECTIONS}, or apiVersion and kind"),
                (3, f"unknown key nodes; expected {SECTIONS}, or apiVersion and kind"),
            ],
        ),
        (f"machine: {'x' * 50}", [(1, "machine is not a mapping")]),
        (
            "cluster:\n  $patch: delete\n  etcdd: {}",
            [(1, f"$patch of cluster {EMPTIED}"), (3, "unknown key cluster.etcdd; the closest is etcd")],
        ),
        ("- {op: put, path: /a}", [(1, "an operation needs an op (add, replace, remove, move, copy, test) with a path")]),
        ("- {op: add}", [(1, "an operation needs an op (add, replace, remove, move, copy, test) with a path")]),
        ("- {op: test, path: a}", [(1, "the path of an operation must begin with /")]),
        ("- {op: add, path: /a}\n- {op: replace, path: /b}", [(1, f"the add {NO_VALUE}"), (2, f"the replace {NO_VALUE}")]),
        ("- {op: add, path: /machine, value: 1}", [(1, f"add of /machine {EMPTIED}")]),
        ("- {op: replace, path: /cluster, value: 1}", [(1, f"replace of /cluster {EMPTIED}")]),
        ("- {op: move, from: /a, path: /}", [(1, f"move of / {EMPTIED}")]),
        ("- {op: move, from: /machine, path: /a}", [(1, f"move of /machine {EMPTIED}")]),
        ("- {op: move, from: '', path: /a}", [(1, f"move of everything {EMPTIED}")]),
        ("- {op: remove, path: ''}", [(1, f"remove of everything {EMPTIED}")]),
    ],
)  # fmt: skip
def test_invalid_patch_is_reported_with_line_and_expected_value(text: str, expected: list[tuple[int, str]]) -> None:
    assert said(text) == expected


@pytest.mark.parametrize(
    ("talos", "known"), [("v1.12", True), ("v1.13.9", True), ("", True), ("v1.15", True), ("v1.99", False)]
)
def test_unknown_fields_are_not_reported_for_a_newer_talos_version(talos: str, known: bool) -> None:
    """Unknown top-level sections are still reported for a newer Talos version."""
    assert [line for line, _ in said("machine:\n  fresh: {}\nspec: {}", talos)] == ([2, 3] if known else [3])


@pytest.mark.parametrize(
    ("version", "parts"), [("v1.13", (1, 13)), ("1.13.9", (1, 13)), ("v10.2-rc.1", (10, 2)), ("latest", None), ("", None)]
)  # fmt: skip
def test_major_and_minor_are_parsed_from_talos_version(version: str, parts: tuple[int, int] | None) -> None:
    assert parse_minor_version(version) == parts
