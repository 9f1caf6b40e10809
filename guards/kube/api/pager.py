"""Keep the pages of a Kubernetes list small enough for the pod's memory."""

from collections.abc import Callable

from guards.kube.api.transport import Limits, Response, ResponseTooLarge

DEFAULT_PAGE_SIZE = 500


class Pager:
    """Chooses how many objects to request in each page of a list, so that no response gets too large.

    Kubernetes can limit a page only by its number of objects, not by its size in bytes.
    """

    def __init__(self, limits: Limits) -> None:
        self._limits = limits
        self._objects_per_page = limits.objects_per_page or DEFAULT_PAGE_SIZE
        self._max_objects_per_page = max(self._objects_per_page, DEFAULT_PAGE_SIZE)

    def fetch(self, request: Callable[[int], Response]) -> Response:
        """Call `request(limit)` until its response fits `max_page_bytes` or `limit` is 1. Raises ResponseTooLarge."""
        max_page_bytes = self._limits.max_page_bytes
        if max_page_bytes is None:
            return request(self._objects_per_page)

        while True:
            count = self._objects_per_page
            try:
                response = request(count)
            except ResponseTooLarge:
                if count == 1:
                    raise
                self._resize(max_page_bytes, self._limits.max_body_bytes)  # the response was at least this large
                continue

            self._resize(max_page_bytes, len(response.body))
            if count == 1 or len(response.body) <= max_page_bytes:
                return response
            del response  # free it before the next one is read

    def _resize(self, max_page_bytes: int, last_page_bytes: int) -> None:
        """Choose how many objects to request next, so that a page is about half of `max_page_bytes` in size.

        The count at most doubles, because the next objects may be much larger.
        """
        ideal_count = self._objects_per_page * max_page_bytes // (2 * max(last_page_bytes, 1))
        upper_bound = min(2 * self._objects_per_page, self._max_objects_per_page)
        self._objects_per_page = max(1, min(ideal_count, upper_bound))
