//! Configuration of a node and its validation. [`sisyphus_config`] documents its design.

pub use sisyphus_config::{
    ADDRESS_BYTES_MAX, Advertise, Auth, BackupSchedule, Config, ConfigError, HistoryLimit,
    InitialMember, JwtOptions, Limits, Listen, NAME_BYTES_MAX, Tls, TlsFiles,
};

// The names of release 0.1.
pub use sisyphus_config::InitialMember as Member;

#[doc(hidden)]
pub use sisyphus_config::go_duration_ns;
