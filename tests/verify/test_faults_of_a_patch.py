"""Validation of a single Talos config patch document: each fault has a line, the value found and the value expected."""

import pytest

from workflows.talos.patches import faults, minor
from workflows.yamls.reading import documents

SECTIONS = "version, debug, persist, machine, cluster"
EMPTIED = "removes the generated configuration, so no machine could boot"
HALF = "a Talos document needs both apiVersion and kind; this patch has only one"


def said(text: str, talos: str = "v1.13") -> list[tuple[int, str]]:
    (document,) = documents(text, "f")
    return [(node.place.line, fault) for node, fault in faults(document, talos)]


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
        ("[]", [(1, "the patch is an empty list, expected operations")]),
        ("x" * 50, [(1, f"the strategic patch is '{'x' * 40}', expected a mapping of {SECTIONS}")]),
        ("kind: X", [(1, HALF)]),
        ("apiVersion: v1", [(1, HALF)]),
        ("$patch: delete", [(1, f"$patch: delete of everything {EMPTIED}")]),
        (
            "machine: {}\nspec: {}\nnodes: {}",
            [
                (2, f"spec is not part of a Talos configuration, expected {SECTIONS}, or apiVersion and kind"),
                (3, f"nodes is not part of a Talos configuration, expected {SECTIONS}, or apiVersion and kind"),
            ],
        ),
        (f"machine: {'x' * 50}", [(1, f"machine is '{'x' * 40}', expected a mapping")]),
        (
            "cluster:\n  $patch: delete\n  etcdd: {}",
            [(1, f"$patch: delete of cluster {EMPTIED}"), (3, "etcdd is not a field of cluster, did you mean etcd?")],
        ),
        ("- {op: put, path: /a}", [(1, "op is 'put', expected add, replace, remove, move, copy, test, with a path")]),
        ("- {op: add}", [(1, "op is 'add', expected add, replace, remove, move, copy, test, with a path")]),
        ("- {op: test, path: a}", [(1, "path is 'a', expected one that begins with /")]),
        ("- {op: add, path: /a}\n- {op: replace, path: /b}", [(1, "add /a has no value"), (2, "replace /b has no value")]),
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


@pytest.mark.parametrize(("talos", "known"), [("v1.12", True), ("v1.13.9", True), ("", True), ("v1.14", False)])
def test_unknown_fields_are_not_reported_for_a_newer_talos_version(talos: str, known: bool) -> None:
    """Unknown top-level sections are still reported for a newer Talos version."""
    assert [line for line, _ in said("machine:\n  fresh: {}\nspec: {}", talos)] == ([2, 3] if known else [3])


@pytest.mark.parametrize(
    ("version", "parts"), [("v1.13", (1, 13)), ("1.13.9", (1, 13)), ("v10.2-rc.1", (10, 2)), ("latest", None), ("", None)]
)  # fmt: skip
def test_major_and_minor_are_parsed_from_talos_version(version: str, parts: tuple[int, int] | None) -> None:
    assert minor(version) == parts
