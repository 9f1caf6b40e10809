"""The commands `install` and `uninstall`. Start with `setup` for the first, and with `removal` for the second.

Each reads everything first, and returns its changes as `steps`, which are shown and agreed to before the first one
runs. Every step can be repeated. `gates` refuses a change that would release a machine.
"""
