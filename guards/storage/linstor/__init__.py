"""LINSTOR under the Piraeus operator (`kind: linstor`). It rebuilds its own copies, so nothing here changes it.

`guards.checks.linstor` reads its state. Start with `copies`, which holds a Node for a last copy (`holds`), or for a
setting under which its replacement could not finish (`setup`).
"""
