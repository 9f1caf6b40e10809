"""Check a pool's Talos machine configuration: render it the way the bootstrap provider does, then validate it.

Source: reconcileGenerate in controllers/talosconfig_controller.go of the bootstrap provider.
"""

import json
import re
from collections.abc import Iterator
from dataclasses import dataclass
from hashlib import sha256

from guards.core.model import Pool
from guards.core.outcomes import Outcome, Status
from guards.judge.successor import Means
from guards.kube.access import CLUSTER, TALOS_CONFIG_TEMPLATE
from guards.kube.capi.templates import machine_template
from guards.kube.fields import items, text, texts
from guards.kube.ports import Object
from guards.parameters import Scope
from guards.probes.context import Context
from guards.probes.successors import OF_THE_CONFIGURATION, outcomes, successor_of
from guards.shared.text import printable
from guards.talos.causes import FAILED_TEST, cause
from guards.talos.talosctl import Base, Talosctl, Unavailable, session
from guards.talos.versions import minor

_TYPES = {"init": "controlplane", "controlplane": "controlplane", "worker": "worker", "join": "worker", "": "worker"}
_INSTALLER = re.compile(r"installer[\w/.-]{0,200}:(v\d+\.\d+)")
_HOSTNAME_DOCUMENT = (1, 12)
"""The first talosVersion for which the bootstrap provider sets the hostname with a final HostnameConfig patch."""

Verdict = tuple[Status, str] | None


@dataclass(frozen=True, slots=True, repr=False)
class _Source:
    """The inputs from which a Talos machine configuration is rendered."""

    spec: Object
    kubernetes_version: str
    network: Object


def talos_config(context: Context, pool: Pool) -> Iterator[Outcome]:
    """Yield an unmet precondition if the pool uses Talos and talosctl cannot validate its machine configuration."""
    if pool.scope is Scope.CONTROL_PLANE:
        name, owner = pool.name, ""  # every message names the pool
        is_talos = context.adapter_of(pool).uses_talos
    else:
        named = machine_template(context.object_of(pool)).bootstrap
        name, owner = named.name, f"{named.kind} {named.name}: "
        is_talos = named.kind == TALOS_CONFIG_TEMPLATE.name
    if is_talos and (verdict := _verdict(context, pool)):
        yield Outcome("talos-config", verdict[0], str(pool), name, printable(owner + verdict[1], 900))
    yield from outcomes(pool, successor_of(context, pool, Means(kept=context.kept)), OF_THE_CONFIGURATION)


def _verdict(context: Context, pool: Pool) -> Verdict:
    if (bootstrap := context.bootstrap_of(pool)) is None:
        return Status.UNKNOWN, "it does not exist; create it, or correct the reference in git"
    spec = bootstrap[1]
    if problem := _unusable(spec):
        return Status.FAILED, f"{problem}, so a new machine gets no configuration; correct it in git"
    source = _Source(spec, pool.version, _network(context) if spec.get("configPatches") else {})
    content = json.dumps([source.spec, source.kubernetes_version, source.network], sort_keys=True)
    key = "talos-config", sha256(content.encode()).digest()
    if key not in context.kept:
        try:
            if (program := context.tools.talosctl()) is None:
                raise Unavailable("talosctl is not available; install it")
            with session(program) as talosctl:
                context.kept[key] = _validated(talosctl, source)
        except Unavailable as reason:
            return Status.UNKNOWN, str(reason)
    verdict: Verdict = context.kept[key]
    return verdict


def _unusable(spec: Object) -> str:
    """Return why the bootstrap provider would reject this TalosConfig spec outright. Empty if it would not."""
    if text(spec, "generateType") == "none":
        return "" if text(spec, "data") else "generateType is none and data is empty"
    if text(spec, "generateType") not in _TYPES:
        return "generateType is not controlplane, worker or none"
    return ""


def _network(context: Context) -> Object:
    """Return the pod and service subnets that the Talos bootstrap provider copies from the Cluster into the config.

    They are needed because a JSON6902 patch may refer to an item of these lists.
    """
    key = "talos-config", "network"
    if key not in context.kept:
        cluster = context.cluster.get(CLUSTER, context.namespace, context.snapshot.cluster.name)
        blocks = {
            field: texts(cluster, "spec", "clusterNetwork", name, "cidrBlocks")
            for field, name in (("podSubnets", "pods"), ("serviceSubnets", "services"))
        }
        context.kept[key] = {field: each for field, each in blocks.items() if each}
    network: Object = context.kept[key]
    return network


def _validated(talosctl: Talosctl, source: _Source) -> Verdict:
    spec, own = source.spec, minor(talosctl.version) or (0, 0)
    contract = minor(text(spec, "talosVersion"))
    base = Base(
        machine_type=_TYPES.get(text(spec, "generateType"), "worker"),
        talos_version="v{}.{}".format(*contract or own),
        kubernetes_version=source.kubernetes_version,
        data=text(spec, "data") if text(spec, "generateType") == "none" else "",
        installs=False,  # a Server or ServerClass can add the disk later
    )
    patches = dict(_patches(source, hostname_document=min(contract or own, own) >= _HOSTNAME_DOCUMENT))
    rejection = talosctl.rejection_of(base, [*patches.values()])
    if rejection is None:
        return None
    why = cause(rejection.message, talosctl.knows)
    said = f"talosctl {talosctl.version} rejects {['data', *patches][rejection.patch + 1]}: {why}"
    if why == FAILED_TEST:
        return Status.SKIPPED, f"{said}, but it may pass with the values that the provider generates"
    # talosVersion often stays at the version that the cluster was created with, while the installer is upgraded.
    installers = (minor(tag) for each in (base.data, *patches.values()) for tag in _INSTALLER.findall(each))
    if not rejection.conclusive or (rejection.may_be_newer and any(each and each > own for each in installers)):
        return Status.UNKNOWN, (
            f"{said}, but the machines run a newer Talos; correct it in git, or use their version of talosctl "
            "(in runs: preconditions.talosctl.tag)"
        )
    newer = ", or raise preconditions.talosctl.tag if a newer Talos knows it" if rejection.may_be_newer else ""
    return Status.FAILED, f"{said}; a new machine would not start, so correct it in git{newer}"


def _patches(source: _Source, *, hostname_document: bool) -> Iterator[tuple[str, str]]:
    """Yield the name and text of each config patch, in the order in which the bootstrap provider applies them.

    The cluster network and hostname, which the provider sets itself, are included as patches too.
    """
    spec = source.spec
    generated = text(spec, "generateType") != "none"
    sets_hostname = generated and bool(text(spec, "hostname", "source"))
    if generated and source.network:
        yield "the Cluster's clusterNetwork", json.dumps({"cluster": {"network": source.network}})
    if sets_hostname and not hostname_document:
        yield "hostname.source", json.dumps({"machine": {"network": {"hostname": "machine"}}})
    for index, operation in enumerate(items(spec, "configPatches")):
        yield f"configPatches[{index}]", json.dumps([{"value": None, **operation}], ensure_ascii=False)
    for index, patch in enumerate(texts(spec, "strategicPatches")):
        yield f"strategicPatches[{index}]", patch
    if sets_hostname and hostname_document:
        document = {"apiVersion": "v1alpha1", "kind": "HostnameConfig", "auto": "off", "hostname": "machine"}
        yield "the patches together with hostname.source", json.dumps(document)
