//! Details of etcd's protocols that clients and operators rely on.
