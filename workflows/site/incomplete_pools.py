"""Find the keys that a pool lacks if `export` is to generate its manifests, as errors in pydantic's format."""

from collections.abc import Iterator
from typing import Any

from pydantic.alias_generators import to_camel

from workflows.site.forms import (
    KeyPath,
)
from workflows.site.pools import Pool


def incomplete_pool_errors(section: object) -> Iterator[dict[str, Any]]:
    """Yield the missing keys of an unvalidated section: the list `workers`, or the single pool `controlPlane`."""
    if isinstance(section, list | tuple):
        for index, pool in enumerate(section):
            yield from _missing_key_errors(pool, path=(index,))
    else:
        yield from _missing_key_errors(section, path=())


def _missing_key_errors(pool: object, path: KeyPath) -> Iterator[dict[str, Any]]:
    """Yield an error for each key that the pool lacks, and that `export` needs to generate its manifests."""
    if not isinstance(pool, dict | Pool):
        return
    values = dict(pool)
    for field_name in ("replicas", "version", "talos_version", "machine_template"):
        # The config file spells a key in camel case, and a Python caller may use snake case.
        yaml_key = to_camel(field_name)
        value = values.get(yaml_key, values.get(field_name))
        if value is None:
            yield {"type": "missing", "loc": (*path, yaml_key), "input": pool}
