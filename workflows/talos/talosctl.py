"""The released import path of `guards.talos.talosctl`."""

from guards.talos.talosctl import SWITCH, TIMEOUT, Rejection, Talosctl, Unavailable, session

__all__ = ["SWITCH", "TIMEOUT", "Rejection", "Talosctl", "Unavailable", "session"]
