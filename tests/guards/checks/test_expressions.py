"""CEL expressions in checks: only the boolean true passes, and the text reaches the step unchanged."""

import json
import subprocess
import sys
from datetime import UTC, datetime

import pytest
from hypothesis import example, given
from hypothesis import strategies as st

from guards.checks.expression import Expression, find_compile_error
from guards.shared.check_specs import Check, ObjectCheck, PrometheusCheck, decode_checks, encode_checks

NOW = datetime(2026, 11, 24, 12, tzinfo=UTC)
STATUS = {"ready": True, "phase": "Ready", "count": 3, "none": None, "at": "2026-11-24T11:59:00Z"}
OBJECT = {"status": STATUS | {"conditions": [{"type": "Ready", "status": "True"}, {"type": "Other"}]}}


@pytest.mark.parametrize(
    "text",
    [
        "object.status.ready",
        "object.status.count == 3 && object.status.phase.startsWith('Re')",
        "object.status.conditions.exists(c, c.type == 'Ready' && c.status == 'True')",
        "!has(object.status.error)",
        "now - timestamp(object.status.at) < duration('2m')",
    ],
)
def test_expression_that_evaluates_to_true_passes(text: str) -> None:
    assert Expression(text).explain_failure(OBJECT, NOW) is None


@pytest.mark.parametrize(
    "text",
    [
        "false",
        "object.status.count > 3",
        "now - timestamp(object.status.at) < duration('30s')",
        "object.status.missing != 'Failed'",
        "!(object.spec.paused)",
        "object.status.conditions.all(c, c.status != 'False')",
        "object.status.count / 0 == 1",
        "object.status.phase",
        "object.status.count",
        "object.status.none",
        "object.status.conditions",
    ],
)
def test_health_check_fails_if_its_cel_expression_is_false_raises_an_error_or_is_not_a_boolean(text: str) -> None:
    assert Expression(text).explain_failure(OBJECT, NOW)


def test_a_failure_names_the_values_that_the_expression_reads() -> None:
    seen = Expression("object.status.phase.endsWith('x') || object.status.count > 3").explain_failure(OBJECT, NOW)
    assert seen == 'status.phase="Ready" status.count=3'


DOWN = {"type": "Ready", "status": "False", "reason": "Gone"}
PARTS = {"a": {"conditions": [DOWN, DOWN | {"type": "Other"}]}, "b": {"conditions": [DOWN | {"status": "True"}]}}


@pytest.mark.parametrize(
    ("value", "seen"),
    [
        ([DOWN], "status.x[Ready]=False(Gone)"),
        (PARTS, "status.x.a.conditions[Ready]=False(Gone)"),
        ({"B": {"message": "b"}, "A": {"message": "a"}}, "status.x=[A,B]"),
        ({"failed": ["pg-2"], "none": []}, "status.x.failed=[pg-2]"),
        ({"password": "not printed"}, "false"),
        ([{"type": ["Ready"]}, {"type": "Ready"}, "Ready", None], "false"),
    ],
    ids=["condition", "conditions of parts", "codes", "names", "other values", "odd conditions"],
)
def test_a_failure_names_the_reasons_in_the_lists_and_maps_that_the_expression_reads(value: object, seen: str) -> None:
    expression = Expression("has(object.status) && size(object.status.x) == size('Ready')")
    assert expression.explain_failure({"status": {"x": value, "unread": [DOWN]}}, NOW) == seen


@pytest.mark.parametrize("text", ["", "object.status ==", "status.phase == 'x'", "healthy(object)", "1 + 1", "now > 1"])
def test_cel_expression_with_a_syntax_error_unknown_name_or_wrong_type_is_invalid_before_evaluation(text: str) -> None:
    assert find_compile_error(text)


@pytest.mark.thorough
@given(st.text(st.sampled_from('{}$()"\\\n =aé😀'), min_size=1))
@example("{{{workflow.name}}} $(HOME) ${x} \\{{")
def test_encoded_checks_round_trip_and_contain_no_substitution_markers(text: str) -> None:
    checks = (Check("a", 5, PrometheusCheck("http://p", text), "web"), Check("b", 0, ObjectCheck("v1", "P", "p", "x")))
    parameter = encode_checks(checks)
    assert decode_checks(parameter) == checks
    assert "{{" not in json.dumps(parameter)
    assert "$" not in parameter


@pytest.mark.parametrize(
    "text", ["{", "[1]", '[{"name": "a"}]', encode_checks([Check("a", "1", PrometheusCheck("u", "q"))])]
)
def test_decoding_malformed_checks_parameter_raises(text: str) -> None:
    with pytest.raises(ValueError, match="checks"):
        decode_checks(text)


@pytest.mark.thorough
def test_cel_library_is_not_imported_at_startup() -> None:
    program = "import sys, guards.start, guards.checks.evaluator; sys.exit('cel_expr_python' in sys.modules)"
    assert subprocess.run([sys.executable, "-c", program]).returncode == 0
