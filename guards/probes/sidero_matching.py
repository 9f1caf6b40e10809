"""Find the Sidero Servers that a MetalMachine could not get, each with the reason.

A MetalMachine asks for a Server either by name (`serverRef`) or from a ServerClass (`serverClassRef`).
"""

from collections.abc import Mapping

from guards.core.preconditions.hosts import HostProblem, TemplateMatch
from guards.kube.fields import get_str
from guards.kube.ports import Object
from guards.probes.sidero_hosts import Server
from guards.shared.text import printable

_MAX_NAME_CHARS = 253  # the longest name of a Kubernetes object
_ClassMembers = Mapping[str, frozenset[str] | None]
"""The names of the Servers in each ServerClass, or None for a class that Sidero has not reconciled yet."""


def match_pool_template(spec: Object, servers: Mapping[str, Server], classes: _ClassMembers) -> TemplateMatch:
    """Return the Servers that a pool's new machines cannot use.

    They include a Server that the template names in `serverRef`, unless it is clean, because Sidero would bind it
    without a wipe. This test suits only templates: Sidero itself sets `serverRef` on each MetalMachine that it
    allocates.
    """
    match = match_servers(spec, servers, classes)
    pinned_server = get_str(spec, "serverRef", "name")
    if pinned_server not in servers or servers[pinned_server].clean:
        return match
    if pinned_server in match.problems_by_host:  # it is already ruled out for another reason
        return match

    problem = HostProblem(
        "is named by serverRef in the new template, so Sidero would bind it again without a wipe",
        "use a serverClassRef in git, with a ServerClass that selects only this Server",
        skips_wipe=True,
    )
    return TemplateMatch({**match.problems_by_host, pinned_server: problem})


def match_servers(spec: Object, servers: Mapping[str, Server], classes: _ClassMembers) -> TemplateMatch:
    """Return the Sidero Servers that cannot host a MetalMachine with this spec, each with the reason.

    `serverRef` takes precedence over `serverClassRef`. A Server that `serverRef` names is usable even if it is
    cordoned.
    """
    pinned_server = printable(get_str(spec, "serverRef", "name"), _MAX_NAME_CHARS)
    class_name = printable(get_str(spec, "serverClassRef", "name"), _MAX_NAME_CHARS)
    members = frozenset({pinned_server}) if pinned_server else classes.get(class_name, frozenset())
    if members is None:
        cause = f"ServerClass {class_name} has no status yet; check that Sidero's controller is running"
        return TemplateMatch(match_error=cause)

    not_selected = _why_not_selected(pinned_server, class_name, classes)
    problems_by_host = {}
    for name, server in servers.items():
        if server.exclusion:
            problems_by_host[name] = server.exclusion
        elif server.cordoned and not pinned_server:
            problems_by_host[name] = HostProblem("is cordoned", "unset spec.cordoned")
        elif name not in members:
            problems_by_host[name] = not_selected
    return TemplateMatch(problems_by_host)


def _why_not_selected(pinned_server: str, class_name: str, classes: _ClassMembers) -> HostProblem:
    """Return the problem to report for each Server that a template with these references does not select."""
    if pinned_server:
        cause = f"is not the Server {pinned_server} that the new template names"
        return HostProblem(cause, "correct serverRef in git")
    if class_name in classes:
        cause = f"is not in ServerClass {class_name} of the new template"
        return HostProblem(cause, "correct the class or its labels")
    if class_name:
        cause = f"cannot be selected by the new template, whose ServerClass {class_name} does not exist"
        return HostProblem(cause, "correct serverClassRef in git, create the class")
    cause = "cannot be selected by a template without serverClassRef or serverRef"
    return HostProblem(cause, "set one in git")
