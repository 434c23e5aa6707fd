//! The choice of a folder that no other writer uses.
//!
//! Writers that have waited for the same leader begin in the same millisecond, and so want the same folder. Each writes a
//! claim with a random name into it, and then lists it. Of two writers, at least one sees the other and moves on. Unlike a
//! conditional write, this works with every store.

use bytes::Bytes;

use super::{
    BackupError, BackupStore,
    names::{claim_name, is_own_file, name_at},
};
use crate::env::{machine_rng, rare};

/// The number of folders that a writer tries.
const ATTEMPTS_MAX: usize = 16;

/// The longest step to the next folder, in milliseconds. Steps are random, because both writers may move on.
const STEP_MS_MAX: u64 = 4;

impl BackupStore {
    /// Claims the folder of a time in milliseconds since 1970, or one shortly after it. Returns that time and the name of
    /// the claim, which has to stay until the folder has another file.
    pub(super) async fn claim(&self, mut time_ms: u64) -> Result<(u64, String), BackupError> {
        let mut rng = machine_rng();
        let claim = claim_name(rng.next_u64());
        for _ in 0..rare::bound("the folders that a backup tries", ATTEMPTS_MAX, 2) {
            let folder = name_at(time_ms);
            self.put(&folder, &claim, Bytes::new()).await?;
            let is_other = |file: &String| *file != claim && is_own_file(file);
            let listed = self.files(&folder).await;
            let is_free = listed.map(|files| !files.iter().any(is_other));
            if let Ok(true) = is_free {
                return Ok((time_ms, claim));
            }
            self.release(&folder, &claim).await;
            is_free?;
            time_ms += rng.between(1, STEP_MS_MAX);
        }
        let what = "many other backups have this time: check the clock, and try again";
        let folder = format!("{}/{}", self.place(), name_at(time_ms));
        Err(BackupError::plain(folder, what.to_owned()))
    }

    /// Deletes a claim, if the store permits that. Otherwise it goes with the backup.
    pub(super) async fn release(&self, folder: &str, claim: &str) {
        let _ = self.delete(folder, claim).await;
    }
}
