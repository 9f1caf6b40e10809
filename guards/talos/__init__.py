"""Talos: the API client that queries and reboots machines, and the validation of patches with `talosctl`.

For the API, start at `ports`, and then `client`. `rounds` asks all machines the `questions`, and `no_answer` decides
what a failure means. For patches, start at `talosctl`; `causes` words its errors without secrets.
"""
