"""The kinds of Argo Events that `export` writes. The workflow's pods never read them."""

from guards.kube.access import ARGO_GROUP, Kind

EVENT_SOURCE = Kind("EventSource", ARGO_GROUP, "eventsources", ("v1alpha1",))
SENSOR = Kind("Sensor", ARGO_GROUP, "sensors", ("v1alpha1",))
