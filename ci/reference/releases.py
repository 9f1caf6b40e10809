"""The manual's tables of versions, from `guards.shared.releases`."""

import re
from collections.abc import Iterable, Mapping

from guards.shared import releases
from guards.shared.releases import Component
from guards.shared.versions import Version

_FIRST_TALOS_IN_TABLE = min(releases.TALOS_BY_BOOTSTRAP_RELEASE.values())


def requirements(page: str) -> str:
    """Return docs/install.md with the minimum versions in its table of requirements."""
    talos_provider = min(releases.TALOS_CONTROL_PLANE.oldest)
    minimum_by_label = {
        "Kubernetes on": _oldest(releases.KUBERNETES),
        "Cluster API": _oldest(releases.CLUSTER_API),
        "A [control-plane provider]": f"kubeadm, or Talos control-plane provider {talos_provider}",
        "[Argo Workflows]": (
            f"{_oldest(releases.ARGO_WORKFLOWS)}, depending on your minor version. "
            f"Prefer {_either(releases.ARGO_SECURITY_RELEASES)}, which have all known security fixes."
        ),
        "[Argo Events]": _oldest(releases.ARGO_EVENTS),
    }
    for label, minimum in minimum_by_label.items():
        page = _replace_once(page, rf"(?m)^(\| {re.escape(label)}[^|]*\| ).*", f"{minimum} |")
    return page


def known_releases(page: str) -> str:
    """Return docs/compatibility.md with its tables of components and of Talos releases."""
    page = _with_table(
        page, ("Component", "Oldest", "Newest known", "API versions"), map(_component_row, releases.COMPONENTS)
    )
    return _with_table(
        page,
        ("Talos", "Kubernetes", "etcd", "Sidero Labs' bootstrap provider", "The community's"),
        (_talos_row(talos) for talos in releases.TALOS_RELEASES if talos >= _FIRST_TALOS_IN_TABLE),
    )


def _component_row(component: Component) -> tuple[str, ...]:
    name = component.name[0].upper() + component.name[1:]
    api_versions = ", ".join(f"`{version}`" for version in component.api.versions) if component.api else ""
    return name, _oldest(component), _either((*component.last_patches, component.newest)), api_versions


def _talos_row(talos: Version) -> tuple[str, ...]:
    release = releases.TALOS_RELEASES[talos]
    return (
        str(talos),
        f"{release.oldest_kubernetes} to {release.newest_kubernetes}",
        str(release.etcd),
        _built_on(talos, releases.TALOS_BY_BOOTSTRAP_RELEASE),
        _built_on(talos, releases.TALOS_BY_COMMUNITY_BOOTSTRAP_RELEASE),
    )


def _built_on(talos: Version, talos_by_release: Mapping[str, Version]) -> str:
    final = [release for release, built_on in talos_by_release.items() if built_on == talos and "-" not in release]
    return f"{final[0]} to {final[-1]}" if len(final) > 1 else "".join(final)


def _oldest(component: Component) -> str:
    return _either(component.oldest)


def _either(versions: Iterable[Version]) -> str:
    return " or ".join(", ".join(map(str, versions)).rsplit(", ", 1))


def _with_table(page: str, header: tuple[str, ...], rows: Iterable[tuple[str, ...]]) -> str:
    head = f"{_row(header)}{'|---' * len(header)}|\n"
    return _replace_once(page, rf"({re.escape(head)})(?:\|.*\n)*", "".join(map(_row, rows)))


def _row(cells: tuple[str, ...]) -> str:
    return f"| {' | '.join(cells)} |\n"


def _replace_once(page: str, pattern: str, text: str) -> str:
    """Replace what the pattern matches after its first group."""
    updated, count = re.subn(pattern, lambda match: match[1] + text, page)
    if count != 1:
        raise ValueError(f"{count} matches of {pattern!r}, expected 1")
    return updated
