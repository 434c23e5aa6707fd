//! The part of a drive that an error of the server blames, by its type alone.

use std::error::Error;

use sisyphus::{
    env::DiskError,
    lifecycle,
    lsm::{Finding, LsmError},
    machine::MachineError,
    node::{IdentityError, LogStoreError, StartError},
    wal::WalError,
};

use crate::stored_state::{LOG_DIR, store_dir};

/// The cause that an error names.
#[derive(Debug)]
pub(crate) enum Blame<'a> {
    /// An operation has failed.
    Operation(&'a DiskError),
    /// One of these files or directories is damaged. The empty path stands for the whole drive.
    Contents(Vec<String>),
}

impl<'a> Blame<'a> {
    /// Returns the cause of an error; `None` if it is not the drive.
    pub fn of(error: &'a (dyn Error + 'static)) -> Option<Self> {
        let of_start = |error: &'a lifecycle::StartError| match error {
            lifecycle::StartError::Disk(error) => Some(Blame::Operation(error)),
            lifecycle::StartError::Node { error, .. } => Blame::of_start(error),
            _ => None,
        };
        (error.downcast_ref().map(Blame::Operation))
            .or_else(|| Blame::contents(&error.downcast_ref::<Finding>()?.file))
            .or_else(|| Blame::of_engine(error.downcast_ref()?))
            .or_else(|| Blame::of_machine(error.downcast_ref()?))
            .or_else(|| Blame::of_log(error.downcast_ref()?))
            .or_else(|| Blame::of_start(error.downcast_ref()?))
            .or_else(|| of_start(error.downcast_ref()?))
    }

    fn contents(path: &str) -> Option<Self> {
        Some(Blame::Contents(vec![path.to_owned()]))
    }

    fn of_engine(error: &'a LsmError) -> Option<Self> {
        match error {
            LsmError::Disk(error) => Some(Blame::Operation(error)),
            LsmError::Corrupt { file, .. } | LsmError::Version { file, .. } => {
                Blame::contents(file)
            }
            LsmError::Missing { table, manifest } => {
                Some(Blame::Contents(vec![table.clone(), manifest.clone()]))
            }
            _ => None,
        }
    }

    fn of_machine(error: &'a MachineError) -> Option<Self> {
        match error {
            MachineError::Storage(error) => Blame::of_engine(error),
            _ => None,
        }
    }

    fn of_log(error: &'a LogStoreError) -> Option<Self> {
        match error {
            LogStoreError::Wal(error) | LogStoreError::Lost { damage: error, .. } => match error {
                WalError::Disk(error) => Some(Blame::Operation(error)),
                WalError::Corrupt { file, .. } | WalError::Version { file, .. } => {
                    Blame::contents(file)
                }
                WalError::Foreign { .. } => None,
            },
            LogStoreError::Corrupt { file, .. } => Blame::contents(file),
            LogStoreError::Damaged { .. } => Blame::contents(LOG_DIR),
        }
    }

    fn of_start(error: &'a StartError) -> Option<Self> {
        match error {
            StartError::Disk(error) | StartError::Identity(IdentityError::Disk(error)) => {
                Some(Blame::Operation(error))
            }
            StartError::Identity(IdentityError::Broken { file, .. }) => Blame::contents(file),
            StartError::Identity(IdentityError::Nameless(_) | IdentityError::Version(_)) => {
                let files = ["IDENTITY", "IDENTITY.new"].map(str::to_owned);
                Some(Blame::Contents(files.into()))
            }
            StartError::Log(error) => Blame::of_log(error),
            StartError::Machine { error, .. } => Blame::of_machine(error),
            StartError::LogIsGone(dir) => Blame::contents(dir),
            StartError::Gap { shard, .. } => Blame::contents(&store_dir(*shard)),
            StartError::Fenced(_) => Blame::contents(""),
            _ => None,
        }
    }
}
