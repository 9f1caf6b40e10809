"""Turn a config file of an earlier format into today's, before it is validated."""

from collections.abc import Iterator, Mapping

_STOP_RULE_KEYS = ("stopUntilSubmit", "stop_until_submit")  # a key can be written in either case


def migrate_config(config: object) -> object:
    """Return the top-level mapping without the keys that have gone."""
    if not isinstance(config, dict):
        return config
    return {key: value for key, value in config.items() if key not in _STOP_RULE_KEYS}


def migrate_protect(value: object) -> object:
    """Read `protect: true`, once a weaker level, as `strict`."""
    return "strict" if value is True else value


def describe_migrations(config: Mapping[str, object]) -> Iterator[str]:
    """Yield a note for each choice in the top-level mapping that no longer has an effect."""
    for key in _STOP_RULE_KEYS:
        if config.get(key) is False:
            yield (
                f"{key}: false is ignored. A stop lasts until a person runs `capi-rollout submit`, and no commit ends "
                "it. Remove the key (docs/stop-and-override.md)"
            )
