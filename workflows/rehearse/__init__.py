"""`rehearse`: run the production steps against a simulation of the example cluster or your own.

A blueprint describes the cluster's pools, timings and parameters. It comes from the config file, a snapshot file or a
live cluster. A simulated commit and any faults are applied, and the steps run in order. The result is shown as a table
of machines, a log, a document, or a comparison of watch mode and enforce mode.
"""
