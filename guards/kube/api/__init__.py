"""The HTTP client for the API server: credentials, requests, lists and watches.

`connect` selects the server and the credentials. A request passes from `client` through `reader` (gets and lists) and
`calls` (retries) to `transport` (one exchange), and `answers` interprets the response. `exchange` has the limits,
the response and the errors that they share.

An `action` describes a request at the start of an error message, as in `get machines default/cp-1`.
"""
