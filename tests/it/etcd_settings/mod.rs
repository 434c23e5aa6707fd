//! The server with etcd's flags, variables and configuration file.
