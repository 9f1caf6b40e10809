"""The rule that a Talos control plane's next machine can join its etcd cluster.

etcd raises the cluster's version once every member has a newer minor version, and never lowers it by itself. A member
of an older minor version cannot join from then on. The old machine leaves before its successor joins, so it does not
count: with members on 3.7, 3.7 and 3.6, the last one cannot be replaced by another 3.6.

Sources: version/monitor.go and cluster_util.go in etcd/server/etcdserver.
"""

from collections.abc import Iterator
from dataclasses import replace
from typing import NamedTuple

from guards.core.gate.machines.versions import default_etcd_version
from guards.judge.findings import RuleFinding, RuleLevel
from guards.judge.successor import Successor
from guards.judge.talos_images import ETCD, INSTALLER, image_tag, images_by_component
from guards.judge.talos_version_sources import find_declared_talos, find_running_talos
from guards.shared.releases import TALOS
from guards.shared.versions import Version, parse_minor_version

_REMEDY = "keep or restore the control plane's versions of Talos and etcd in git, and revert only the workers"
_WITHOUT_EXPERIMENTAL_FLAGS = Version(3, 7)
"""The etcd that has removed the flags which Talos passes up to 1.13, so that it does not start there."""


class _Etcd(NamedTuple):
    """The etcd of one machine."""

    version: Version | None  # None if it is unknown
    origin: str  # such as "Talos v1.13"
    is_pinned: bool = False
    is_certain: bool = True
    unlisted_talos: Version | None = None  # set if its Talos is newer than the table; `version` is then a minimum

    def is_at_least(self, other: _Etcd) -> bool:
        """Return whether it is known to be no older than the other."""
        if other.unlisted_talos:
            return self.unlisted_talos is not None and self.unlisted_talos >= other.unlisted_talos
        return self.version is not None and other.version is not None and self.version >= other.version


def etcd_too_old(successor: Successor) -> Iterator[RuleFinding]:
    """Report a control-plane machine whose etcd is older than that of every member that it would join.

    Files do not show the members. They are assumed to match the earlier commit, and the result is only a warning.
    """
    if not successor.is_control_plane or successor.talos_config is None:
        return
    members = _find_members(successor)
    if not members:
        return
    joining = _etcd_of_successor(successor, members)
    is_offline = successor.members is None
    if is_offline and members == [joining]:
        return  # the commit changes neither Talos nor etcd

    config = successor.talos_config
    node = config.spec
    images = images_by_component(successor)
    image = images.get(ETCD if joining.is_pinned else INSTALLER)
    if image:
        config = image.config_object
        node = image.yaml_node

    versions = [member.version for member in members if member.version]
    are_members_known = len(versions) == len(members)
    if are_members_known and any(map(joining.is_at_least, members)):
        return
    if joining.version is None or joining.unlisted_talos or not are_members_known or joining.version >= min(versions):
        unknown = next(etcd for etcd in (joining, *members) if etcd.version is None or etcd.unlisted_talos)
        text = f"whether a new machine can join etcd, because the etcd version of {unknown.origin} is unknown"
        text += f"; {TALOS.known_range}" if unknown.unlisted_talos else ""
        yield RuleFinding(RuleLevel.NOT_CHECKED, config, node, text)
        return

    newer = f"etcd {min(versions)}"
    newer += " or newer" if any(member.unlisted_talos for member in members) else ""
    text = f"{joining.origin} brings etcd {joining.version}, which cannot join"
    if is_offline:
        text += f" once every other member runs {newer}, as in the earlier commit. `plan --context` tells if they do"
    else:
        text += f": every member that would remain runs {newer}, so only workers can go back"
    if not joining.is_certain:
        text += ". That is fine where new machines get a newer Talos"
    elif ETCD in images and not joining.is_pinned:
        text += ". A pinned etcd image counts only if the members already run it, and this Talos can start it"
    level = RuleLevel.ERROR if joining.is_certain and not is_offline else RuleLevel.WARNING
    yield RuleFinding(level, config, node, text, explicit_waiver_name=f"{successor.pool.name}/etcd", remedy=_REMEDY)


def _find_members(successor: Successor) -> list[_Etcd]:
    if successor.members is None:
        if successor.before_change is None:
            return []
        before = replace(successor.before_change, assumed_server=successor.assumed_server)
        return [_pinned_etcd(before) or _bundled_etcd(before)]

    members = []
    for member in successor.members:
        # Sidero's patches are left out, because they may have been edited since the member was installed.
        pinned = _pinned_etcd(replace(successor, bootstrap=member.config, server_class=None, assumed_server=None))
        if pinned:
            members.append(pinned)
        elif talos := parse_minor_version(member.talos_version):
            members.append(_etcd_of_talos(talos, f"Talos {talos.tag}"))
        else:
            members.append(_Etcd(None, "a member whose Node reports no Talos"))
    return members


def _etcd_of_successor(successor: Successor, members: list[_Etcd]) -> _Etcd:
    """Return the successor's etcd. A pinned image can always make it older, but newer only if it is known to work."""
    bundled = _bundled_etcd(successor)
    pinned = _pinned_etcd(successor)
    if pinned is None or pinned.version is None:
        return pinned or bundled
    if all(member.version and pinned.version < member.version for member in members):
        return pinned
    cannot_start = bundled.version and bundled.version < _WITHOUT_EXPERIMENTAL_FLAGS <= pinned.version
    return pinned if pinned in members and not cannot_start else bundled


def _bundled_etcd(successor: Successor) -> _Etcd:
    running = find_running_talos(successor)
    talos = running or find_declared_talos(successor)
    if talos is None:
        return _Etcd(None, "the Talos that it installs")
    origin = f"{'Talos' if running else 'talosVersion'} {talos.version.tag}"
    return _etcd_of_talos(talos.version, origin, is_certain=bool(running) and talos.is_certain)


def _etcd_of_talos(talos: Version, origin: str, *, is_certain: bool = True) -> _Etcd:
    unlisted_talos = talos if TALOS.is_newer(talos) else None
    return _Etcd(default_etcd_version(talos), origin, is_certain=is_certain, unlisted_talos=unlisted_talos)


def _pinned_etcd(successor: Successor) -> _Etcd | None:
    image = images_by_component(successor).get(ETCD)
    if image is None:
        return None
    version = parse_minor_version(image_tag(image.image))
    if version and version[0] != 3:  # a custom image can have numbers of its own
        version = None
    return _Etcd(version, "the pinned image", is_pinned=True)
