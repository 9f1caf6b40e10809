"""Parse the samples of LINSTOR's metrics from Prometheus's text format."""

import re
from collections import defaultdict
from collections.abc import Mapping

_SAMPLE = re.compile(r"(\w+)(?:\{(.*)\})? (\S+)")
"""A line of Prometheus's text format, such as `linstor_node_state{node="w-1"} 2.0`."""
_LABEL = re.compile(r'(\w+)="([^"]*)"')

Samples = Mapping[str, list[tuple[dict[str, str], float]]]
"""The labels and the value of each sample, by metric."""


def parse_samples(body: str) -> Samples:
    """Return the samples by metric; an absent metric has none. Raise ValueError for a malformed line."""
    samples: Samples = defaultdict(list)
    for line in body.splitlines():
        if not line.startswith("linstor_"):  # a comment, or a metric of the JVM
            continue
        match = _SAMPLE.fullmatch(line)
        if match is None:
            raise ValueError("not a sample")
        metric, labels, value = match.groups("")
        samples[metric].append((dict(_LABEL.findall(labels)), float(value)))
    return samples


def values_by_labels(samples: Samples, metric: str, *label_names: str) -> dict[tuple[str, ...], float]:
    """Return a metric's values. Each is keyed by the values of the labels in `label_names`.

    With the label name "node", the sample `linstor_node_state{node="w-1"} 2.0` gives `{("w-1",): 2.0}`.
    """
    values = {}
    for labels, value in samples[metric]:
        key = tuple(labels[name] for name in label_names)
        values[key] = value
    return values
