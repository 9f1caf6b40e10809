"""Limit the time spent on image lookups, and reuse their results between pools and between evaluations.

Access to some images is optional: the run's pods need not reach the kubelet's default registry, for example. Such an
image blocks a permit only if the registry answers that it is missing.
"""

import time
from dataclasses import dataclass, field, replace
from datetime import datetime, timedelta
from typing import NamedTuple

from guards.core.outcomes import Status
from guards.core.preconditions.images import Image, ImageProblem
from guards.probes.context import ProbeContext
from guards.probes.image_lookup import find_image_problem
from guards.shared.preconditions import is_waived

LOOKUP_SECONDS = 4.0
"""The total time, for all pools together, that an evaluation may spend on looking up images."""
_OPTIONAL_TIME_RATIO = 0.75
"""The additional time for images with optional access, as a fraction of `LOOKUP_SECONDS`."""
CACHE_DURATION = timedelta(minutes=10)
"""How long a result is reused, unless the image was missing or its server gave no answer."""


class _CachedLookup(NamedTuple):
    expires_at: datetime
    problem: ImageProblem | None


@dataclass
class _TimeBudget:
    seconds_left: float


@dataclass
class ImageLookups:
    """A cache of image lookup results with their time limits, shared by all pools during one evaluation."""

    context: ProbeContext
    main_budget: _TimeBudget = field(default_factory=lambda: _TimeBudget(LOOKUP_SECONDS))
    optional_budget: _TimeBudget = field(default_factory=lambda: _TimeBudget(LOOKUP_SECONDS * _OPTIONAL_TIME_RATIO))
    """The time for images with optional access, so that an unreachable default registry leaves time for the rest."""
    results: dict[Image, ImageProblem | None] = field(default_factory=dict)

    def find_problem(self, image: Image) -> ImageProblem | None:
        """Return why the image is missing or was not checked, or None if it exists."""
        if is_waived(self.context.parameters.waive, "missing-image", image.waiver_name):
            return ImageProblem(Status.SKIPPED, "it is waived")  # looking it up could exhaust the time budget
        if image in self.results:
            return self.results[image]

        problem = self._request_unless_cached(image)

        if problem and problem.status is Status.UNKNOWN and image.is_access_optional:
            problem = replace(problem, status=Status.SKIPPED)
        self.results[image] = problem
        return problem

    def _request_unless_cached(self, image: Image) -> ImageProblem | None:
        """Reuse the result of an earlier evaluation if it has not expired, and otherwise ask again."""
        now = self.context.snapshot.taken_at
        cache_key = "image", image
        cached: _CachedLookup | None = self.context.process_cache.get(cache_key)
        if cached is not None and now < cached.expires_at:
            return cached.problem

        problem = self._request(image)
        if problem is None or problem.status is Status.SKIPPED:
            self.context.process_cache[cache_key] = _CachedLookup(now + CACHE_DURATION, problem)
        return problem

    def _request(self, image: Image) -> ImageProblem | None:
        """Ask the image's servers for it, and deduct the time that this takes from its budget."""
        budget = self.optional_budget if image.is_access_optional else self.main_budget
        deadline = time.monotonic() + budget.seconds_left
        problem = find_image_problem(image, deadline)
        budget.seconds_left = deadline - time.monotonic()
        return problem
