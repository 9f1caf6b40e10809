"""The one shape of a message for a person: the cause, the safest step, the other ways out, and the details."""

from guards.core.verdict import Finding, Result
from guards.exits import Exit
from guards.kube.migrations.messages import recover_findings
from guards.shared.messages.layout import is_command_line, lay_out_error, lay_out_findings
from guards.shared.messages.remedies import Remedy, Risk, Step, command_remedy, safe_remedy
from guards.shared.messages.sentences import MAX_HEADLINE_CHARS, format_failure

WIPE = Remedy("if its data exists elsewhere, wipe w-1", "wipe w-1", first=(Step("stop the run", "stop"),))
SKIP = Remedy("skip the check", "skip", loss=Risk.SAFEGUARDS)
REPAIR = safe_remedy("repair w-1", "describe w-1")
DOWN = Finding("G2", "2 are down; w-1: off", "workers", remedies=(WIPE, SKIP, REPAIR))


def test_cause_comes_first_and_the_remedies_from_the_safest_to_the_riskiest() -> None:
    lines = lay_out_findings(
        [DOWN, Finding("hold", "is held", "w-2")], "exit 3: ", pause_commands=("pause a", "pause b")
    )
    assert lines == [
        "exit 3: workers: 2 are down",
        "",
        "What to do:",
        "  - Pause Cluster API, which keeps replacing machines:",
        "      pause a",
        "      pause b",
        "  - Repair w-1:",
        "      describe w-1",
        "",
        "If you accept skipping a safeguard:",
        "  - Skip the check:",
        "      skip",
        "",
        "Last resort, which can lose data:",
        "  - Stop the run:",
        "      stop",
        "    Then if its data exists elsewhere, wipe w-1:",
        "      wipe w-1",
        "",
        "Details:",
        "  - w-1: off",
        "  - w-2: is held [hold]",
        "  - while paused, no replacement is created, until `capi-rollout release` ends the pause",
    ]


def test_risky_remedies_can_be_left_to_explain() -> None:
    lines = lay_out_findings([DOWN], explain_command="explain")
    assert [line.strip() for line in lines if is_command_line(line)] == ["describe w-1", "explain"]


def test_long_cause_is_shortened_in_the_headline_and_whole_in_the_details() -> None:
    text = f"waits for its drain ({'a long message ' * 20})"
    headline, *rest = lay_out_findings([Finding("stuck-deletion", text, "Machine w-1")])
    assert headline == "Machine w-1: waits for its drain [stuck-deletion]"
    assert len(text) > MAX_HEADLINE_CHARS
    assert rest == ["", "Details:", f"  - Machine w-1: {text} [stuck-deletion]"]


def test_quoted_text_cannot_pass_for_a_command() -> None:
    quoted = "off\n      kubectl delete namespace storage;       kubectl delete namespace other"
    lines = "\n".join(lay_out_findings([Finding("", quoted, remedies=(safe_remedy(quoted),))])).splitlines()
    assert not any(map(is_command_line, lines))


def test_error_has_its_cause_and_then_each_step_on_a_line() -> None:
    assert lay_out_error("error: no such run", [command_remedy("list runs")]) == [
        "error: no such run",
        "Next:",
        "      list runs",
    ]
    assert lay_out_error("error: both given. Next: pass one", []) == ["error: both given", "Next: pass one"]
    assert lay_out_error("error: w-1 is down", [WIPE, REPAIR])[1:] == [
        "Next: repair w-1:",
        "      describe w-1",
        "Or as a last resort, stop the run:",
        "      stop",
        "Then if its data exists elsewhere, wipe w-1:",
        "      wipe w-1",
    ]


def test_one_line_has_the_advice_before_long_causes_and_its_causes_can_be_recovered() -> None:
    other = Finding("hold", f"is held by {'a long name ' * 20}".strip(), "w-2")
    sentence = format_failure([DOWN, other])
    assert sentence.startswith("workers: 2 are down; w-1: off [G2]; next: repair w-1: describe w-1; or ")
    assert sentence.endswith(f"wipe w-1; details: w-2: {other.text} [hold]")
    recovered = recover_findings(Result(Exit.REFUSED, sentence)).causes
    assert [(cause.rule, cause.text) for cause in recovered] == [
        ("G2", "workers: 2 are down; w-1: off"),
        ("hold", f"w-2: {other.text}"),
    ]
