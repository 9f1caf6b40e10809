"""Find out which API versions and kinds the API server serves, and cache the results.

Cluster API and its providers can be upgraded during a run, which may add or remove a version. A group is therefore
discovered again if none of the wanted versions is cached, and after the client has called `invalidate`.
"""

from contextlib import suppress

from guards.kube.access import Kind
from guards.kube.api import answers
from guards.kube.api.calls import RequestSender
from guards.kube.errors import NotFound, NotServed, UnknownApi
from guards.shared.releases import find_api

_ALWAYS_AT_V1 = frozenset({"apps", "networking.k8s.io", "rbac.authorization.k8s.io", "scheduling.k8s.io"})
"""Groups that every Kubernetes release serves at v1. They need no discovery."""


class Discovery:
    """A cache in front of the API server's discovery endpoints under `/apis`."""

    def __init__(self, calls: RequestSender) -> None:
        self._calls = calls
        self._versions_by_group: dict[str, tuple[str, ...]] = {}
        self._kinds: dict[tuple[str, str], Kind] = {}  # by API group and name

    def served_version(self, kind: Kind) -> str:
        """Return the first of `kind.versions` that the server serves. Raises NotServed or UnknownApi."""
        if kind.group in _ALWAYS_AT_V1 and kind.versions == ("v1",):
            return "v1"
        served = self._versions_by_group.get(kind.group, ())
        if not any(version in served for version in kind.versions):  # an upgrade may have added one
            served = self._fetch_versions(kind.group, kind.name)

        for version in kind.versions:
            if version in served:
                return version
        self.reject_unknown_api(kind)
        supported = ", ".join(kind.versions)
        raise NotServed(f"{kind.name}: {kind.group} is served at {', '.join(served)}; this program reads {supported}")

    def find_kind(self, group: str, name: str) -> Kind:
        """Return the named kind with its plural, at the first version that has it and is not too new.

        Raises UnknownApi if only a newer version has it, and NotServed if none does.
        """
        served = self._versions_by_group.get(group) or self._fetch_versions(group, name)
        cached = self._kinds.get((group, name))
        if cached is not None and cached.versions[0] in served:
            return cached

        too_new = _explain_too_new(group, name, served)
        for version in served:
            if version not in too_new and (plural := self._fetch_plural(group, version, name)):
                kind = Kind(name, group, plural=plural, versions=(version,))
                self._kinds[group, name] = kind
                return kind
        for version, answer in too_new.items():
            if self._fetch_plural(group, version, name):
                raise UnknownApi(f"{name}: {answer}; upgrade capi-rollout")
        raise NotServed(f"{name}: {group} is served at {', '.join(served)}, without this kind: is its CRD installed?")

    def reject_unknown_api(self, kind: Kind) -> None:
        """Raise UnknownApi if that is why the kind was not found. Another program can keep the group's old version."""
        if _explain_too_new(kind.group, kind.name, self._versions_by_group.get(kind.group, ())):
            self._kinds.pop((kind.group, kind.name), None)
            with suppress(NotServed):
                self.find_kind(kind.group, kind.name)

    def invalidate(self, group: str) -> None:
        self._versions_by_group.pop(group, None)

    def _fetch_versions(self, group: str, kind_name: str) -> tuple[str, ...]:
        """Fetch and cache the versions of an API group. `kind_name` is the wanted kind, for the error message."""
        if not group:
            return ("v1",)  # the core group has no other version, and is not listed under /apis

        action = f"discover {group}"
        try:
            response = self._calls.read(f"/apis/{group}", action)
        except NotFound as error:
            raise NotServed(f"{kind_name}: no API group {group}: is its controller installed? ({error})") from error
        self._versions_by_group[group] = answers.parse_group_versions(response, action)
        return self._versions_by_group[group]

    def _fetch_plural(self, group: str, version: str, name: str) -> str:
        """Return the plural resource name of a kind, or "" if this API version does not have the kind."""
        action = f"discover {group}/{version}"
        try:
            response = self._calls.read(f"/apis/{group}/{version}", action)
            return answers.find_resource_name(response, action, name)
        except NotFound:
            return ""  # this version was removed between two requests


def _explain_too_new(group: str, name: str, versions: tuple[str, ...]) -> dict[str, str]:
    """Return the answer for each of the kind's versions that is newer than the known ones."""
    api = find_api(group, name)
    return {version: api.explain_newer(version) for version in versions if api and api.is_newer(version)}
