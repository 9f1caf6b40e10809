"""Tests of `Object`, a parsed Kubernetes manifest: its name, its kind and the source lines of its fields."""

from typing import Any

import pytest

from guards.kube.access import CLUSTER, MACHINE_DEPLOYMENT
from guards.shared.located import SourceLocation, to_node
from guards.shared.yaml_reading import parse_documents
from workflows.gitops.objects import Object, may_be_same_namespace, objects_in

TEXT = """\
apiVersion: cluster.x-k8s.io/v1beta2
kind: MachineDeployment
metadata:
  name: w
  labels: {a: "1"}
  annotations:
    b: "2"
"""


def an_object(text: str = TEXT) -> Object:
    (document,) = parse_documents(text, "w.yaml")
    return Object(document)


@pytest.mark.parametrize(
    ("metadata", "name"),
    [("name: w", "Pool w"), ("name: w, namespace: lab", "Pool lab/w"), ("generateName: w-", "Pool w-")],
)
def test_object_is_displayed_as_kind_namespace_and_name(metadata: str, name: str) -> None:
    assert str(an_object(f"kind: Pool\nmetadata: {{{metadata}}}")) == name


def test_kind_matches_only_within_its_api_group() -> None:
    ours, other = an_object(), an_object(TEXT.replace("cluster.x-k8s.io", "example.org"))
    assert [item.is_kind(MACHINE_DEPLOYMENT) for item in (ours, other)] == [True, False]
    assert [item.is_kind(CLUSTER) for item in (ours, other)] == [False, False]
    assert [item.is_checked_kind for item in (ours, other)] == [True, False]


def test_parsed_manifest_gives_its_labels_and_the_line_number_of_each_annotation() -> None:
    item = an_object()
    assert [item.label(key) for key in ("a", "b")] == ["1", ""]
    assert [node and (node.value, node.place.line) for node in map(item.annotation_node, "ab")] == [None, ("2", 7)]
    assert item.place("metadata", "annotations", "c") == SourceLocation("w.yaml", 6)


def test_renamed_manifest_object_records_the_names_that_it_had_before() -> None:
    names = (
        an_object(TEXT.replace("name: w", "name: x")).root,
        an_object(TEXT.replace("name: w", "name: y\n  namespace: lab")).root,
    )
    item = an_object()
    for root in names:
        item = item.with_root(root)
    assert (item.root, item.former_names) == (names[-1], (("", "w"), ("", "x")))


POOL = {"apiVersion": "g.io/v1", "kind": "Pool"}


@pytest.mark.parametrize(
    ("document", "kinds"),
    [
        (POOL, ["Pool"]),
        ({"kind": "Pool"}, []),
        ({"apiVersion": "v1"}, []),
        ({"apiVersion": "v1", "kind": "List", "items": [POOL, {"kind": "Pool"}, POOL | {"kind": "Other"}]}, ["Pool", "Other"]),
        ({"apiVersion": "v1", "kind": "PoolList", "items": []}, []),
        ({"apiVersion": "g.io/v1", "kind": "AllowList"}, ["AllowList"]),
        (POOL | {"items": [POOL, POOL]}, ["Pool"]),
    ],
)  # fmt: skip
def test_list_object_is_expanded_to_its_items(document: dict[str, Any], kinds: list[str]) -> None:
    assert [item.kind for item in objects_in(to_node(document, SourceLocation("x.yaml", 1)))] == kinds


@pytest.mark.parametrize(("one", "other", "same"), [("a", "a", True), ("a", "b", False), ("", "a", True)])
def test_empty_namespace_counts_as_equal_to_any_namespace_when_objects_are_compared(
    one: str, other: str, same: bool
) -> None:
    assert may_be_same_namespace(one, other) is may_be_same_namespace(other, one) is same
