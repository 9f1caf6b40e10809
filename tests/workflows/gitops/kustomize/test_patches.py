"""JSON patches, merge patches and target selection as in kustomize. Each case matches kustomize's output."""

from typing import Any

import pytest

from guards.shared.located import SourceLocation, YamlNode, to_node
from workflows.gitops.kustomize.merge import KustomizeError, strategic_merge
from workflows.gitops.kustomize.patches import apply_json6902_patch
from workflows.gitops.kustomize.selectors import matches_target
from workflows.gitops.objects import Object

HERE, THERE = SourceLocation("f", 1), SourceLocation("p", 7)
DOCUMENT = {"a": [1, {"b": 2}, 3], "c": {"d": None, "~1": 4}, "e": True}


@pytest.mark.parametrize(
    ("operation", "changed"),
    [
        ({"op": "add", "path": "/a/1/b", "value": 5}, {"a": [1, {"b": 5}, 3]}),
        ({"op": "add", "path": "/a/1", "value": 5}, {"a": [1, 5, {"b": 2}, 3]}),
        ({"op": "add", "path": "/a/3", "value": 5}, {"a": [1, {"b": 2}, 3, 5]}),
        ({"op": "add", "path": "/a/-", "value": 5}, {"a": [1, {"b": 2}, 3, 5]}),
        ({"op": "add", "path": "/a/-2", "value": 5}, {"a": [1, {"b": 2}, 5, 3]}),
        ({"op": "add", "path": "/new"}, {"new": None}),
        ({"op": "replace", "path": "/a/-1", "value": 5}, {"a": [1, {"b": 2}, 5]}),
        ({"op": "replace", "path": "/a/-3", "value": 5}, {"a": [5, {"b": 2}, 3]}),
        ({"op": "replace", "path": "/c/~01", "value": 5}, {"c": {"d": None, "~1": 5}}),
        ({"op": "add", "path": "/x~1y", "value": 5}, {"x/y": 5}),
        ({"op": "remove", "path": "/a/1/b"}, {"a": [1, {}, 3]}),
        ({"op": "remove", "path": "/a/0"}, {"a": [{"b": 2}, 3]}),
        ({"op": "copy", "from": "/a/0", "path": "/a/0"}, {"a": [1, 1, {"b": 2}, 3]}),
        ({"op": "copy", "from": "/x", "path": "/new"}, {"new": None}),
        ({"op": "move", "from": "/a/0", "path": "/a/1"}, {"a": [{"b": 2}, 1, 3]}),
        ({"op": "test", "path": "/a/1", "value": {"b": 2}}, {}),
        ({"op": "test", "path": "/x", "value": None}, {}),
        ({"op": "test", "path": "/c/d"}, {}),
    ],
)
def test_json_patch_operation_gives_the_same_result_as_kustomize(
    operation: dict[str, Any], changed: dict[str, Any]
) -> None:
    assert apply_json6902_patch(to_node(DOCUMENT, HERE), to_node([operation], THERE)).to_python() == DOCUMENT | changed


@pytest.mark.parametrize(
    ("operation", "why"),
    [
        ({"op": "put", "path": "/a"}, "operation 'put' on '/a'"),
        ({"op": "remove"}, "and a path"),
        ({"op": "add", "path": "", "value": {}}, "operation 'add' on the whole object"),
        ({"op": "add", "path": "/a/4", "value": 5}, "there is no item '4'"),
        ({"op": "add", "path": "/a/-5", "value": 5}, "there is no item '-5'"),
        ({"op": "add", "path": "/x/y", "value": 5}, "there is nothing at 'x'"),
        ({"op": "add", "path": "/e/y", "value": 5}, "there is nothing at 'y'"),
        ({"op": "replace", "path": "/a/3", "value": 5}, "there is no item '3'"),
        ({"op": "replace", "path": "/a/-", "value": 5}, "there is no item '-'"),
        ({"op": "remove", "path": "/x"}, "there is nothing at 'x'"),
        ({"op": "move", "from": "/x", "path": "/y"}, "there is nothing at 'x'"),
        ({"op": "copy", "from": "/x/y", "path": "/z"}, "there is nothing at 'x'"),
        ({"op": "test", "path": "/a/0", "value": True}, "test of '/a/0' fails"),
        ({"op": "test", "path": "/a", "value": [True, {"b": 2}, 3]}, "test of '/a' fails"),
        ({"op": "test", "path": "", "value": DOCUMENT}, "test of '' fails"),
    ],
)
def test_invalid_json_patch_operation_raises_an_error_that_says_what_is_wrong(
    operation: dict[str, Any], why: str
) -> None:
    with pytest.raises(KustomizeError, match=why):
        apply_json6902_patch(to_node(DOCUMENT, HERE), to_node([operation], THERE))


def test_patched_value_gets_the_patchs_file_and_line_while_unpatched_values_keep_their_own() -> None:
    after = apply_json6902_patch(to_node(DOCUMENT, HERE), to_node([{"op": "add", "path": "/a/1/b", "value": 5}], THERE))
    assert [after.find_nearest(*path)[0].place for path in ((), ("a", 1), ("a", 1, "b"), ("c",))] == [
        HERE,
        HERE,
        THERE,
        HERE,
    ]


@pytest.mark.parametrize(
    ("patch", "result"),
    [
        ({"b": 2}, {"a": {"x": 1}, "b": 2}),
        ({"a": {"y": 2}}, {"a": {"x": 1, "y": 2}}),
        ({"a": None}, {}),
        ({"a": {"x": None}}, {"a": {}}),
        ({"b": {"c": None, "d": {"e": None, "f": 1}}}, {"a": {"x": 1}, "b": {"d": {"f": 1}}}),
        ({"b": {"$patch": "delete"}}, {"a": {"x": 1}}),
        ({"b": None}, {"a": {"x": 1}}),
        ({"a": {"$patch": "replace", "y": 2}}, {"a": {"y": 2}}),
        ({"a": {"$patch": "merge", "y": 2}}, {"a": {"x": 1, "y": 2}}),
        ({"$patch": "delete"}, None),
    ],
)
def test_merge_patch_gives_the_same_result_as_kustomize(patch: dict[str, Any], result: dict[str, Any] | None) -> None:
    found = strategic_merge(to_node({"a": {"x": 1}}, HERE), to_node(patch, THERE))
    assert (found.to_python() if found else None) == result


@pytest.mark.parametrize(
    ("style", "new", "value", "quoted"),
    [
        ("'", 5, "5", True),
        ("'", True, "true", True),
        ("'", "x", "x", False),
        ("'", None, None, False),
        ("", 5, 5, False),
        ("", True, True, False),
    ],
)
def test_number_or_boolean_that_a_merge_patch_writes_over_a_quoted_value_becomes_a_string(
    style: str, new: Any, value: Any, quoted: bool
) -> None:
    """As in kustomize, a number merged into a quoted value becomes a string."""
    found = strategic_merge(YamlNode("old", HERE, style), YamlNode(new, THERE))
    assert found is not None
    assert (found.value, found.is_quoted, found.place) == (value, quoted, THERE)


@pytest.mark.parametrize(
    ("below", "patch", "why"),
    [
        (1, [2], "the patch has a list at line 7, the object has a single value"),
        ([1], 2, "the patch has a single value at line 7, the object has a list"),
        ({"a": 1}, 2, "the patch has a single value at line 7, the object has a mapping"),
        (1, {"a": 2}, "the patch has a mapping at line 7, the object has a single value"),
    ],
)
def test_merge_patch_fails_if_it_changes_a_fields_type_such_as_from_a_list_to_a_scalar(
    below: Any, patch: Any, why: str
) -> None:
    with pytest.raises(KustomizeError, match=why):
        strategic_merge(to_node(below, HERE), to_node(patch, THERE))
    found = strategic_merge(YamlNode(None, HERE), to_node(patch, THERE))
    assert found is not None
    assert found.to_python() == patch


ITEM = Object(
    to_node(
        {
            "apiVersion": "g.io/v1",
            "kind": "Pool",
            "metadata": {
                "name": "x-big",
                "namespace": "lab",
                "labels": {"tier": "1", "on": ""},
                "annotations": {"note": "1"},
            },
        },
        HERE,
    ),
    (("", "big"),),
)


@pytest.mark.parametrize(
    ("target", "meant"),
    [
        ({}, True),
        ({"group": "g.io", "version": "v1", "kind": "Pool"}, True),
        *[({key: "x"}, False) for key in ("group", "version", "kind", "name", "namespace")],
        ({"name": "bi"}, False),
        ({"name": "big|small"}, True),
        ({"name": "x-big"}, True),
        ({"namespace": "default"}, True),
        ({"namespace": "lab"}, True),
        ({"labelSelector": "tier=1"}, True),
        ({"labelSelector": "tier == 1,on"}, True),
        ({"labelSelector": "tier=2"}, False),
        ({"labelSelector": "tier!=1"}, False),
        ({"labelSelector": "off!=1,!off"}, True),
        ({"labelSelector": "!on"}, False),
        ({"labelSelector": "off"}, False),
        ({"labelSelector": "tier in (0, 1),on"}, True),
        ({"labelSelector": "tier in (1, 2)"}, True),
        ({"labelSelector": "tier notin (0, 1)"}, False),
        ({"labelSelector": "off notin (0)"}, True),
        ({"annotationSelector": "tier=1"}, False),
        ({"annotationSelector": "note=1"}, True),
        ({"name": "x.*-+(b|c)i{1}g"}, True),
    ],
)
def test_kustomize_patch_target_matches_objects_by_kind_name_namespace_labels_and_annotations(
    target: dict[str, str], meant: bool
) -> None:
    """A target also matches the name and namespace that an object had before a kustomization changed them."""
    assert matches_target(to_node(target, THERE), ITEM) is meant


@pytest.mark.parametrize(("namespace", "meant"), [("", True), ("default", False), ("_non_namespaceable_", True)])
def test_patch_that_targets_the_default_namespace_does_not_select_a_cluster_scoped_object(
    namespace: str, meant: bool
) -> None:
    """kustomize gives such objects the placeholder namespace `_non_namespaceable_`, which patterns can match."""
    role = {"apiVersion": "rbac.authorization.k8s.io/v1", "kind": "ClusterRole", "metadata": {"name": "r"}}
    assert matches_target(to_node({"namespace": namespace}, THERE), Object(to_node(role, HERE))) is meant


@pytest.mark.parametrize(
    ("target", "why"),
    [
        ({"name": "("}, r"target '\(' is not a regular expression"),
        ({"name": "(a+)+"}, r"target '\(a\+\)\+' is not one that verify can follow"),
        ({"name": "a*b*c*d*"}, "is not one that verify can follow"),
        ({"kind": "Other", "name": "("}, "is not a regular expression"),
        ({"labelSelector": "a b"}, "selector 'a b' is not valid"),
    ],
)
def test_patch_target_with_an_invalid_selector_or_an_invalid_or_unsafe_regex_raises_an_error(
    target: dict[str, str], why: str
) -> None:
    with pytest.raises(KustomizeError, match=why):
        matches_target(to_node(target, THERE), ITEM)
