"""The commands `install` and `uninstall`.

Each reads everything first, and returns its changes as steps (`steps`), which are shown and agreed to before the first
one runs. Every step can be repeated.
"""
