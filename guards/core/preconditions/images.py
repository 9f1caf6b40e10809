"""Work out the URLs at which to check that a machine image exists, and interpret the HTTP responses.

A misspelt image would otherwise show only after the old machine was wiped. `guards.probes.images` sends the requests.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from urllib.parse import urlsplit

from guards.core.outcomes import Status

_PATH_COMPONENT = r"[a-z0-9]+(?:[._-]+[a-z0-9]+)*"
# A container image reference: [HOST/]REPOSITORY[:TAG][@DIGEST].
_IMAGE_REFERENCE = re.compile(
    r"(?:(?P<host>(?:[-A-Za-z0-9.]+|\[[0-9A-Fa-f:]+\]):\d{1,5}|localhost|[-A-Za-z0-9]+(?:\.[-A-Za-z0-9]+)+)/)?"
    rf"(?P<repository>{_PATH_COMPONENT}(?:/{_PATH_COMPONENT})*)"
    rf"(?::(?P<tag>\w[-\w.]{{0,127}}))?(?:@(?P<digest>[a-z0-9]+:[0-9a-f]{{32,}}))?",
    re.ASCII,
)
_IMAGE_FACTORY_PATH = re.compile(r"/(image|[-a-z]*installer[-a-z]*)/[0-9a-f]{64}/")
"""The path of an image that a Talos Image Factory builds from a schematic."""


@dataclass(frozen=True, slots=True)
class ImageProblem:
    """The reason why a machine image was not found.

    The `cause` text never includes a URL's credentials or query string.
    """

    status: Status
    cause: str
    fix: str = ""
    """What to do, if the usual advice for the status does not fit."""


@dataclass(frozen=True, slots=True)
class Image:
    """A file or a container image that a new machine needs."""

    label: str
    """The image's URL or reference for messages, without credentials or query string."""
    sources: tuple[str | ImageProblem, ...]
    """The URLs from which a machine tries to pull the image, in order.

    A URL that cannot be checked is replaced by an `ImageProblem` that gives the reason.
    """
    in_registry: bool = False
    checksum_for: str = ""
    """For a checksum file, the name of the file whose checksum it must have."""
    implied: bool = False
    """Whether the run's pods need no access to this image, as for the kubelet image in its default registry."""

    @property
    def name(self) -> str:
        """Return the NAME of this image in a waiver `RULE/NAME`."""
        return re.sub(r"[^-A-Za-z0-9._/]", "-", self.label.rpartition("://")[2])[:320]


@dataclass(frozen=True, slots=True)
class Mirror:
    """The mirrors that a machine's configuration sets for one registry."""

    endpoints: tuple[tuple[str, bool], ...]
    """The registry mirror's URLs, each with its `overridePath` flag (true if `/v2` is not appended)."""
    skip_fallback: bool
    """Whether the registry itself is not tried after its mirrors."""


def parse_url_host(url: str) -> str:
    """Return the host and port of an http(s) URL; empty for any other text."""
    try:
        parts = urlsplit(url)
        valid = parts.scheme in ("http", "https") and parts.hostname and parts.port != 0
    except ValueError:
        return ""
    return parts.netloc.rpartition("@")[2] if valid else ""


def redact_url(url: str) -> str:
    """Return an http(s) URL without user information, query and fragment."""
    host = parse_url_host(url)
    if not host:
        return "(URL not shown)"
    parts = urlsplit(url)
    return f"{parts.scheme}://{host}{parts.path}"


def check_source_url(url: str) -> str | ImageProblem:
    """Return the URL if it can be requested anonymously, otherwise the reason why it cannot."""
    if not parse_url_host(url):
        return ImageProblem(Status.SKIPPED, "the address is not a valid http or https URL")
    if "@" in urlsplit(url).netloc:
        return ImageProblem(Status.SKIPPED, f"{parse_url_host(url)} needs credentials")
    return url


def image_from_url(url: str) -> Image:
    """Return the machine image that an http(s):// or oci:// URL points to."""
    if url.startswith("oci://"):
        return image_from_reference(url.removeprefix("oci://"), mirrors={}, private=())
    return Image(redact_url(url), (check_source_url(url),))


def image_from_reference(reference: str, mirrors: Mapping[str, Mirror], private: Iterable[str]) -> Image:
    """Return an Image with the URLs at which to look up a container image: first at its mirrors, then at its registry.

    `private` lists the hosts that need credentials or special TLS settings. The lookup skips them.
    """
    match = _IMAGE_REFERENCE.fullmatch(reference)
    if not match:
        invalid = ImageProblem(Status.FAILED, "it is not a valid image reference", "correct it in git")
        return Image("(reference not shown)", (invalid,))

    host = match["host"] or "docker.io"
    repository = match["repository"]
    if host == "docker.io" and "/" not in repository:
        repository = f"library/{repository}"
    version = match["digest"] or match["tag"] or "latest"
    path = f"/{repository}/manifests/{version}"

    mirror = mirrors.get(host) or mirrors.get("*") or Mirror((), skip_fallback=False)
    urls = [f"{_api_root(url, overrides)}{path}?ns={host}" for url, overrides in mirror.endpoints]
    if not (urls and mirror.skip_fallback):
        urls.append(f"https://{_api_host(host)}/v2{path}")

    private_hosts = {_api_host(registry) for registry in private}
    sources: list[str | ImageProblem] = []
    for url in urls:
        if parse_url_host(url) in private_hosts:
            sources.append(ImageProblem(Status.SKIPPED, f"{parse_url_host(url)} needs credentials or TLS settings"))
        else:
            sources.append(check_source_url(url))
    return Image(reference, tuple(sources), in_registry=True)


def _api_host(registry: str) -> str:
    return "registry-1.docker.io" if registry == "docker.io" else registry


def _api_root(endpoint: str, overrides_path: bool) -> str:
    base = endpoint.rstrip("/")
    return base if overrides_path or base.endswith("/v2") else f"{base}/v2"


def interpret_http_status(url: str, code: int) -> ImageProblem | None:
    """Convert the HTTP status of an image lookup into a problem, or None if the image exists."""
    if code == 200:
        return None
    if code in (401, 403):
        return ImageProblem(Status.SKIPPED, f"{parse_url_host(url)} needs credentials (HTTP {code})")

    cause = f"{parse_url_host(url)} returns HTTP {code}"
    if code == 400 and _IMAGE_FACTORY_PATH.search(url):
        advice = "remove the extensions that this Talos version lacks, in git"
        return ImageProblem(Status.FAILED, cause, fix=f"the Image Factory cannot build the schematic; {advice}")
    if code in (404, 410):
        return ImageProblem(Status.FAILED, cause)
    return inconclusive_problem(url, cause)


def inconclusive_problem(url: str, cause: str) -> ImageProblem:
    """Return the problem for a lookup that does not show whether the image exists, such as a timeout."""
    fix = "the Image Factory builds an image on its first request, so wait, or make it reachable from the step pods"
    return ImageProblem(Status.UNKNOWN, cause, fix if _IMAGE_FACTORY_PATH.search(url) else "")


def check_checksum_file(checksums: bytes, name: str) -> ImageProblem | None:
    """Return a problem if a checksum file lists files, but not this one. A file with only a checksum fits any."""
    if len(checksums.split()) < 2 or name.encode() in checksums:
        return None
    return ImageProblem(Status.FAILED, "it has no line for the OS image", "add one, or correct the address in git")


def merge_problems(problems: Sequence[ImageProblem]) -> ImageProblem:
    """Merge the failed lookups at all of an image's URLs into one problem.

    The image counts as missing only if every URL lacks it.
    """
    statuses = {problem.status for problem in problems}
    least_certain_first = (Status.SKIPPED, Status.UNKNOWN, Status.FAILED)
    status = next(status for status in least_certain_first if status in statuses)

    fix = next((problem.fix for problem in problems if problem.status is status and problem.fix), "")
    distinct_causes = dict.fromkeys(problem.cause for problem in problems)
    return ImageProblem(status, ", ".join(distinct_causes), fix)
