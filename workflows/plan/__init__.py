"""`plan`: what a run, or a commit, would replace, and whether that can be done.

ahead       looks at the cluster, and asks preflight                       (I/O)
order       in which order the machines of a pool go
concerns    what speaks against it, or is worth knowing before;  versions: of Kubernetes, that hold workers up
deadline    whether Argo would end the run first
document    all of it as one document: `-o json`
screen      the document as lines;  markdown: for a pull request
trees       the files of two commits                                       (I/O)
changes     which pools roll between them, those of a ClusterClass too (classes)
removals    which machines are deleted instead;  unread: which changes cannot be evaluated
machines    control planes made of Machines without a pool;  templates: references that lead nowhere
focus       the part of a tree that one rollout depends on;  waits: its windows, soak times, approvals and checks
protection  which of those deletions `protect: true` rejects
files       that, and what the rules of verify say of it;  commit: a cluster as it would be then
"""
