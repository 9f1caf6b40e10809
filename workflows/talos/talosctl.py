"""A re-export of `guards.talos.talosctl`, which keeps the import path of earlier releases working."""

from guards.talos.talosctl import SWITCH, TIMEOUT, Rejection, Talosctl, Unavailable, session

__all__ = ["SWITCH", "TIMEOUT", "Rejection", "Talosctl", "Unavailable", "session"]
