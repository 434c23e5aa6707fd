//! Flags for backups: those that the servers take by themselves, and the snapshots that clients save.

use clap::Args;
use toml::Value;

/// The flags for backups.
#[derive(Clone, Debug, Default, Args)]
pub(super) struct BackupFlags {
    /// Take backups regularly, to s3://BUCKET/PATH or a directory that all nodes share
    #[arg(
        long,
        env = "SISYPHUS_BACKUP_TO",
        hide_env_values = true,
        value_name = "DESTINATION"
    )]
    backup_to: Option<String>,
    /// Time between two backups [default: 6h]
    #[arg(long, env = "SISYPHUS_BACKUP_EVERY", value_name = "DURATION")]
    backup_every: Option<String>,
    /// Number of backups to keep [default: 28]
    #[arg(long, env = "SISYPHUS_BACKUP_KEEP", value_name = "NUMBER", value_parser = super::flags::integer::<u32>)]
    backup_keep: Option<u32>,
    /// Archive all changes between two backups as well, so that every point in time can be restored [default: true]
    #[arg(long, env = "SISYPHUS_BACKUP_ARCHIVE_LOG", value_name = "BOOL", value_parser = sisyphus_input::boolean)]
    backup_archive_log: Option<bool>,
    /// Format of the file that `etcdctl snapshot save` receives; etcd's tools restore only `etcd` [default: sisyphus]
    #[arg(
        long,
        env = "SISYPHUS_SNAPSHOT_FORMAT",
        value_name = "FORMAT",
        value_parser = ["sisyphus", "etcd"]
    )]
    snapshot_format: Option<String>,
}

impl BackupFlags {
    /// Converts the flags to pairs of a path in the configuration file and a value.
    pub(super) fn into_settings(self) -> impl Iterator<Item = (String, Value)> {
        let keep = self.backup_keep.map(|number| Value::Integer(number.into()));
        let archive_log = self.backup_archive_log.map(Value::Boolean);
        let settings = [
            ("backup.to", self.backup_to.map(Value::String)),
            ("backup.every", self.backup_every.map(Value::String)),
            ("backup.keep", keep),
            ("backup.archive_log", archive_log),
            ("snapshot.format", self.snapshot_format.map(Value::String)),
        ];
        let settings = settings.into_iter();
        settings.filter_map(|(path, value)| Some((path.to_owned(), value?)))
    }
}
