"""What the Talos bootstrap provider generates before any patch is applied, and for which version of Talos.

The provider is *built on* the Talos library that it was compiled with, and cannot generate for a newer version.
"""

from guards.judge.successor import NO_LOCATION, ConfigObject, Successor
from guards.judge.talos.merging import MAIN_DOCUMENT, UNNAMED, Documents
from guards.judge.talos.releases import HOSTNAME_CONFIG_SINCE, TESTED_TALOS
from guards.shared.located import to_node
from guards.talos.talosctl import TalosctlUnavailable
from guards.talos.versions import MinorVersion, parse_minor_version

_STABLE_HOSTNAME_SINCE = (1, 2)


def is_generated(config: ConfigObject) -> bool:
    """Return whether the provider generates the configuration, instead of taking it from the field `data`."""
    return config.spec.text("generateType") != "none"


def declared_talos_version(successor: Successor) -> MinorVersion | None:
    """Return the version in the pool's `talosVersion`, or None if it is unset or malformed."""
    if successor.talos_config is None:
        return None
    return parse_minor_version(successor.talos_config.spec.text("talosVersion"))


def resolve_talos_version(successor: Successor, config: ConfigObject) -> MinorVersion | None:
    """Return the Talos version that the provider generates the configuration for, or None if it is unknown.

    This is `talosVersion`, limited to the Talos that the provider is built on, which is also the default. If the
    provider's version is unknown, the default is talosctl's version, or without talosctl that of the tested provider.
    """
    declared_version = declared_talos_version(successor)
    provider = successor.provider_talos_version
    if declared_version and provider:
        return min(declared_version, provider)
    if declared_version:
        return declared_version
    if config.spec.text("talosVersion"):  # malformed, or yet to be filled in
        return None

    if provider:
        return provider
    if successor.capabilities.get_talosctl is None:
        return TESTED_TALOS if successor.capabilities.assumes_tested_provider else None
    return talosctl_version(successor)


def talosctl_version(successor: Successor) -> MinorVersion | None:
    """Return the version of the command's talosctl, or None if it has none that works."""
    get_talosctl = successor.capabilities.get_talosctl
    try:
        return parse_minor_version(get_talosctl().version) if get_talosctl else None
    except TalosctlUnavailable:
        return None


def generated_documents(talos_version: MinorVersion | None) -> Documents:
    """Return the few generated values that patches can conflict with, for this Talos version."""
    if talos_version is None:
        return {}
    if talos_version < HOSTNAME_CONFIG_SINCE:
        features = {"stableHostname": talos_version >= _STABLE_HOSTNAME_SINCE}
        return {MAIN_DOCUMENT: to_node({"machine": {"features": features}}, NO_LOCATION)}

    # A provider that is built on Talos 1.14 generates no machine.install for it.
    main = {"machine": {"install": {"grubUseUKICmdline": True}}} if talos_version <= TESTED_TALOS else {}
    return {
        MAIN_DOCUMENT: to_node(main, NO_LOCATION),
        ("HostnameConfig", UNNAMED): to_node({"auto": "stable"}, NO_LOCATION),
    }
