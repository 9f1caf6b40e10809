"""The `doctor` checks, which turn collected facts into result rows. They are independent and make no requests.

`catalogue` in the parent folder names the function of each check. The supported releases are in `programs`,
applications that get no drain in `workloads`, and controllers that are tied to one Node in `self_managed`. `hooks`
checks the objects that a hook refers to.
"""
