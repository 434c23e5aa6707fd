//! Snapshots that etcd's tools verify and restore.
