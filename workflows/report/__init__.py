"""`report`: summarize a finished run. It runs on the user's machine and is read-only.

It reads the Workflow, the Cluster's Lease and Events, and reconstructs when each machine was replaced from the steps'
events. The result is one document, printed as JSON, text, Markdown or a standalone HTML page.
"""
