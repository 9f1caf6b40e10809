"""Talos: the API client that remediation uses to query and reboot machines, and validation with `talosctl`."""
