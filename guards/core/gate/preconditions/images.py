"""Work out the URLs at which to check that a machine image exists, and interpret the HTTP responses.

A misspelt image would otherwise show only after the old machine was wiped. `guards.probes.images` sends the requests.

`image_from_url` or `image_from_reference` lists an image's URLs, `interpret_http_status` judges each response, and
`merge_problems` gives the result if no URL has the image. A problem has one of three statuses:

- `FAILED`: the image is missing or invalid, as with HTTP 404.
- `UNKNOWN`: the lookup proved nothing, as with a timeout.
- `SKIPPED`: the URL cannot be checked, as when it needs credentials.
"""

import re
from collections.abc import Iterable, Mapping, Sequence
from dataclasses import dataclass
from http import HTTPStatus
from typing import NamedTuple
from urllib.parse import urlsplit

from guards.core.outcomes import Status

_PATH_COMPONENT = r"[a-z0-9]+(?:[._-]+[a-z0-9]+)*"
_HOST_WITH_PORT = r"(?:[-A-Za-z0-9.]+|\[[0-9A-Fa-f:]+\]):\d{1,5}"
_DOTTED_HOST = r"[-A-Za-z0-9]+(?:\.[-A-Za-z0-9]+)+"
# A container image reference: [HOST/]REPOSITORY[:TAG][@DIGEST]. The lengths are those of Docker's reference grammar.
_IMAGE_REFERENCE = re.compile(
    rf"(?:(?P<host>{_HOST_WITH_PORT}|localhost|{_DOTTED_HOST})/)?"
    rf"(?P<repository>{_PATH_COMPONENT}(?:/{_PATH_COMPONENT})*)"
    r"(?::(?P<tag>\w[-\w.]{0,127}))?"
    r"(?:@(?P<digest>[a-z0-9]+:[0-9a-f]{32,}))?",
    re.ASCII,
)
_IMAGE_FACTORY_PATH = re.compile(r"/(image|[-a-z]*installer[-a-z]*)/[0-9a-f]{64}/")  # built from a schematic
_MAX_WAIVER_NAME_CHARS = 320  # the longest NAME that `guards.shared.preconditions` accepts in a waiver


@dataclass(frozen=True, slots=True)
class ImageProblem:
    """The reason why a machine image was not found."""

    status: Status
    cause: str  # never includes a URL's credentials or query string
    fix: str = ""  # what to do, if the usual advice for the status does not fit


@dataclass(frozen=True, slots=True)
class Image:
    """A file or a container image that a new machine needs."""

    display_name: str  # its URL or reference, without credentials or query string
    sources: tuple[str | ImageProblem, ...]  # the URLs that a machine tries in order, or why one cannot be checked
    is_in_registry: bool = False
    checksummed_file_name: str = ""  # for a checksum file, the file whose checksum it must have
    is_access_optional: bool = False  # the run's pods need no access to it, as for the kubelet in its default registry

    @property
    def waiver_name(self) -> str:
        """Return the NAME of this image in a waiver `RULE/NAME`."""
        without_scheme = self.display_name.rpartition("://")[2]
        name = re.sub(r"[^-A-Za-z0-9._/]", "-", without_scheme)
        return name[:_MAX_WAIVER_NAME_CHARS]


class MirrorEndpoint(NamedTuple):
    """One address of a registry's mirror."""

    url: str
    overrides_path: bool  # Talos's `overridePath`: the URL is the API's root, so `/v2` is not appended


@dataclass(frozen=True, slots=True)
class Mirror:
    """The mirrors that a machine's configuration sets for one registry."""

    endpoints: tuple[MirrorEndpoint, ...]
    skip_fallback: bool  # the registry itself is not tried after its mirrors


def parse_url_host(url: str) -> str:
    """Return the host and port of an http(s) URL; empty for any other text."""
    try:
        parts = urlsplit(url)
        if parts.scheme not in ("http", "https"):
            return ""
        if not parts.hostname or parts.port == 0:
            return ""
    except ValueError:  # the URL or its port is malformed
        return ""
    return parts.netloc.rpartition("@")[2]  # without any credentials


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

    registry_host = match["host"] or "docker.io"
    repository = match["repository"]
    if registry_host == "docker.io" and "/" not in repository:
        repository = f"library/{repository}"  # where Docker Hub keeps its official images
    digest_or_tag = match["digest"] or match["tag"] or "latest"
    path = f"/{repository}/manifests/{digest_or_tag}"

    private_hosts = {_api_host(registry) for registry in private}
    sources: list[str | ImageProblem] = []
    for url in _list_manifest_urls(registry_host, path, mirrors):
        if parse_url_host(url) in private_hosts:
            sources.append(ImageProblem(Status.SKIPPED, f"{parse_url_host(url)} needs credentials or TLS settings"))
        else:
            sources.append(check_source_url(url))
    return Image(reference, tuple(sources), is_in_registry=True)


def _list_manifest_urls(registry: str, path: str, mirrors: Mapping[str, Mirror]) -> list[str]:
    """Return the URLs of a manifest, in the order in which a machine tries them."""
    registry_url = f"https://{_api_host(registry)}/v2{path}"
    mirror = mirrors.get(registry) or mirrors.get("*")
    if mirror is None or not mirror.endpoints:
        return [registry_url]

    # The `ns` parameter tells a mirror which registry the image comes from.
    urls = [f"{_api_root(endpoint)}{path}?ns={registry}" for endpoint in mirror.endpoints]
    if not mirror.skip_fallback:
        urls.append(registry_url)
    return urls


def _api_host(registry: str) -> str:
    return "registry-1.docker.io" if registry == "docker.io" else registry


def _api_root(endpoint: MirrorEndpoint) -> str:
    base = endpoint.url.rstrip("/")
    if endpoint.overrides_path or base.endswith("/v2"):
        return base
    return f"{base}/v2"


def interpret_http_status(url: str, code: int) -> ImageProblem | None:
    """Convert the HTTP status of an image lookup into a problem, or None if the image exists."""
    if code == HTTPStatus.OK:
        return None
    if code in (HTTPStatus.UNAUTHORIZED, HTTPStatus.FORBIDDEN):
        return ImageProblem(Status.SKIPPED, f"{parse_url_host(url)} needs credentials (HTTP {code})")

    cause = f"{parse_url_host(url)} returns HTTP {code}"
    if code == HTTPStatus.BAD_REQUEST and _IMAGE_FACTORY_PATH.search(url):
        advice = "remove the extensions that this Talos version lacks, in git"
        return ImageProblem(Status.FAILED, cause, fix=f"the Image Factory cannot build the schematic; {advice}")
    if code in (HTTPStatus.NOT_FOUND, HTTPStatus.GONE):
        return ImageProblem(Status.FAILED, cause)
    return inconclusive_problem(url, cause)


def inconclusive_problem(url: str, cause: str) -> ImageProblem:
    """Return the problem for a lookup that does not show whether the image exists, such as a timeout."""
    if not _IMAGE_FACTORY_PATH.search(url):
        return ImageProblem(Status.UNKNOWN, cause)
    fix = "the Image Factory builds an image on its first request, so wait, or make it reachable from the step pods"
    return ImageProblem(Status.UNKNOWN, cause, fix)


def check_checksum_file(checksums: bytes, name: str) -> ImageProblem | None:
    """Return a problem if the checksum file has no line for the file `name`. A bare checksum applies to any file."""
    lists_files = len(checksums.split()) > 1
    if not lists_files or name.encode() in checksums:
        return None
    return ImageProblem(Status.FAILED, "it has no line for the OS image", "add one, or correct the address in git")


def merge_problems(problems: Sequence[ImageProblem]) -> ImageProblem:
    """Merge the failed lookups at all of an image's URLs. The image counts as missing only if every URL lacks it."""
    statuses = {problem.status for problem in problems}
    least_certain_first = (Status.SKIPPED, Status.UNKNOWN, Status.FAILED)
    status = next(status for status in least_certain_first if status in statuses)

    fix = next((problem.fix for problem in problems if problem.status is status and problem.fix), "")
    distinct_causes = dict.fromkeys(problem.cause for problem in problems)
    return ImageProblem(status, ", ".join(distinct_causes), fix)
