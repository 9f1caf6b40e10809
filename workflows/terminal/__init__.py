"""Options, output and error handling that all commands share.

`options` has the shared flags and the connection, and `target` resolves the cluster and the run parameters. `console`
prints, and turns a `CommandError` from `problem` into an exit code. `layout` wraps text and tables. `arguments`
refuses empty values. A new command must be listed in `tasks` and in `program`.
"""
