"""Look up the images that a pool's next machine needs, and report those that are missing.

The calling command supplies the lookup function. An offline command, such as `verify`, has none, so it reports only the
addresses that cannot be valid.
"""

from collections.abc import Iterable, Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.core.outcomes import Status
from guards.core.preconditions.images import Image, ImageProblem, merge_problems
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.required_image import RequiredImage
from guards.judge.successor import Successor

OFFLINE_MESSAGE = "whether the images exist; a run looks them up if preconditions.images is on"


class _Wording(NamedTuple):
    """How a finding reports one result of a lookup."""

    level: RuleLevel
    state: str
    fix: str = ""


_WORDING_BY_STATUS = {
    Status.FAILED: _Wording(RuleLevel.ERROR, "does not exist", "publish it, or correct the address in git"),
    Status.UNKNOWN: _Wording(RuleLevel.UNKNOWN, "may be missing", "make it reachable from the step pods"),
    Status.SKIPPED: _Wording(RuleLevel.NOT_CHECKED, "cannot be looked up"),
}


def check_images(successor: Successor, required_images: Iterable[RequiredImage]) -> Iterator[RuleFinding]:
    """Yield a finding for each image that is missing, or whose existence could not be confirmed."""
    look_up = successor.capabilities.look_up_image
    for required in required_images:
        if look_up:
            image = required.image
            if not required.must_be_reachable:
                image = replace(image, is_access_optional=True)  # the run's pods need no access to its server
            if problem := look_up(image):
                yield _make_finding(required, problem)
        elif problem := _offline_failure(required.image):
            yield _make_finding(required, problem)
        else:
            yield unchecked_finding(successor, OFFLINE_MESSAGE)


def unchecked_finding(successor: Successor, text: str) -> RuleFinding:
    """Report that an image was not checked. `text` gives the reason to a command that can look images up."""
    pool = successor.pool
    if successor.capabilities.look_up_image:
        return RuleFinding(RuleLevel.NOT_CHECKED, pool, pool.spec, text)
    # Offline no image is checked, so one message stands for all of them.
    return RuleFinding(
        RuleLevel.NOT_CHECKED, pool, pool.spec, OFFLINE_MESSAGE, unchecked_summary="whether the images exist"
    )


def _offline_failure(image: Image) -> ImageProblem | None:
    """Return the problem of an image whose addresses alone show that it cannot be pulled."""
    problems = [source for source in image.sources if isinstance(source, ImageProblem)]
    has_usable_source = len(problems) < len(image.sources)
    if has_usable_source or not problems:
        return None
    problem = merge_problems(problems)
    return problem if problem.status is Status.FAILED else None


def _make_finding(required: RequiredImage, problem: ImageProblem) -> RuleFinding:
    """Turn the failed lookup of an image into a finding with a cause and a fix."""
    level, state, fix = _choose_wording(required, problem)

    # An image that the machine may never pull must not hold a run.
    is_surely_pulled = required.is_certain and required.config_object.is_certain
    if not is_surely_pulled and level in (RuleLevel.ERROR, RuleLevel.UNKNOWN):
        level = RuleLevel.WARNING
        fix = f"if a new machine pulls it, {fix}"

    text = f"{required.role} {required.image.display_name} {state}: {problem.cause}"
    if fix:
        text += f"; {fix}"
    waiver_name = required.image.waiver_name
    return RuleFinding(level, required.config_object, required.yaml_node, text, explicit_waiver_name=waiver_name)


def _choose_wording(required: RequiredImage, problem: ImageProblem) -> _Wording:
    default = _WORDING_BY_STATUS[problem.status]
    if default.level is not RuleLevel.ERROR:
        return _Wording(default.level, default.state, problem.fix or default.fix)
    if problem.fix:
        return _Wording(RuleLevel.ERROR, "cannot be used", problem.fix)
    if required.is_explicit:
        return default
    return _Wording(RuleLevel.ERROR, default.state, "correct the version in git, or wait until it is published")
