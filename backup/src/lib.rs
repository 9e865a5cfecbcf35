//! Backups of a cluster, and the history of its objects.
