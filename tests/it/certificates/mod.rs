//! Certificates, their restrictions, and changes of the cluster secret.
