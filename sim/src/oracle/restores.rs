//! REST, restores: the data directory that a restore or an import leaves has the state that the lost cluster had after one
//! entry, and that entry is the wanted one.
//!
//! The world checks the rest: a restore fails only if its data lacks something, no node starts on an unfinished one, founders
//! with different data form no cluster, revisions never go back, and old tokens are refused.

use std::{borrow::Cow, collections::BTreeMap};

use bytes::Bytes;
use sisyphus::{
    machine::{AuthStore, KeyRange, KeyValue, ROOT},
    raft::{Entry, Payload},
    types::{Index, Revision},
};
use sisyphus_sim_core::{
    oracle::backups::{RestoredImage, WantedState, WantedTime},
    trace::describe_kv,
};

use super::{
    entry_times::EntryTimes,
    reference::{ReferenceStore, ReferenceUsers, StoreMoment},
};

/// Returns the store after the entry at `through` and then a survivor's entries, which may never have been committed.
pub(super) fn with_tail(
    reference: &ReferenceStore,
    through: Index,
    tail: &[Entry],
) -> ReferenceStore {
    // Of the entries that were applied, the reference store knows the refusals for which it has no rule of its own.
    let applied = tail.partition_point(|entry| reference.has_applied(entry.at));
    let mut store = reference.until(through + applied as u64);
    for entry in &tail[applied..] {
        let (log_time_ms, data) = match &entry.payload {
            Payload::Command { log_time_ms, data } => (*log_time_ms, data.clone()),
            _ => (0, Bytes::new()),
        };
        // The errors are about the requests of clients, which the lost cluster's oracles have judged.
        drop(store.apply(entry.at, log_time_ms, &data));
    }
    store
}

/// Checks a restored state. Returns the last entry in it. Errors: the difference.
pub(super) fn check_image(
    (reference, times): (&ReferenceStore, &EntryTimes),
    wanted: &WantedState,
    image: &RestoredImage,
) -> Result<Index, String> {
    let reference = match wanted.tail.first() {
        Some(first) => Cow::Owned(with_tail(reference, first.at.index - 1, &wanted.tail)),
        None => Cow::Borrowed(reference),
    };
    let (first, last) = (*wanted.entries.start(), *wanted.entries.end());
    let index = image.index.unwrap_or_else(|| {
        // The format has no position, and many entries change no key.
        let latest = reference.last_index_at(image.revision);
        let mut candidates = (first.max(reference.at(0).index)..=latest).rev();
        let fits = |index: &Index| check_settings(reference.at(*index), image).is_ok();
        candidates.find(fits).unwrap_or(latest)
    });
    if reference.revision_after(index).is_none() {
        return Err(format!(
            "it ends at entry {index}, which no replica has applied"
        ));
    }
    if index < first {
        return Err(format!("it ends at entry {index}, and lacks entry {first}"));
    }
    if index > last {
        return Err(format!("it ends at entry {index}, after entry {last}"));
    }
    check_settings(reference.at(index), image)?;
    check_keys(&reference, image.revision, &image.keys)?;
    if let Some((revision, keys)) = &image.past {
        check_keys(&reference, *revision, keys)?;
    }
    check_events(&reference, image)?;
    if let Some(revision) = wanted.revision.filter(|wanted| *wanted != image.revision) {
        // A restored cluster has left some revisions out.
        if reference.at(index - 1).revision() >= revision || image.revision < revision {
            return Err(format!("it ends at revision {}", image.revision));
        }
    }
    match wanted.time {
        Some(time) => check_time((&reference, times), time, index).map(|()| index),
        None => Ok(index),
    }
}

/// Checks that a state that ends at `index` is that of a time.
///
/// The archive dates entries by log time, which stands still between two leaders. So after an election an entry may seem
/// later than it was, and be left out. A write that is not in the archive at all has no such excuse.
///
/// A backup counts as the state of its date, which is taken after its read. So it may lack the writes that were acknowledged
/// during that read. BAK checks that it has all before.
fn check_time(
    (reference, times): (&ReferenceStore, &EntryTimes),
    time: WantedTime,
    index: Index,
) -> Result<(), String> {
    let (time_us, stored) = (time.time_us, time.stored);
    let revision = |index| reference.at(index).revision();
    if let Some(later) = times
        .proposed_after(time_us)
        .filter(|later| *later <= index)
    {
        return Err(format!(
            "it has entry {later}, which was proposed after {time_us} µs"
        ));
    }
    let needed = times.acknowledged_before(time_us);
    let needed = needed.min(time.next_backup.unwrap_or(needed));
    let is_misdated = !times.has_exact_dates() && index < stored;
    match revision(needed) > revision(index) && !is_misdated {
        true => Err(format!(
            "it ends at entry {index}, but entry {needed} was acknowledged before {time_us} µs"
        )),
        false => Ok(()),
    }
}

fn check_keys(
    reference: &ReferenceStore,
    revision: Revision,
    found: &[KeyValue],
) -> Result<(), String> {
    let (mut expected, mut found) = (reference.range(&KeyRange::all(), revision), found.iter());
    loop {
        let describe = |kv: Option<&KeyValue>| kv.map_or("no further key".to_owned(), describe_kv);
        match (expected.next(), found.next()) {
            (None, None) => return Ok(()),
            (expected, found) if expected == found => {}
            (expected, found) => {
                let (expected, found) = (describe(expected), describe(found));
                return Err(format!(
                    "at revision {revision} it has {found} instead of {expected}"
                ));
            }
        }
    }
}

/// Checks the whole history, in which a later write may hide a lost one.
fn check_events(reference: &ReferenceStore, image: &RestoredImage) -> Result<(), String> {
    let all = KeyRange::all();
    let expected = reference.changes_between(&all, image.compacted + 1, image.revision);
    let expected = BTreeMap::from_iter(expected.map(|(at, key, kv)| ((at, key), kv)));
    let found = image.events.iter();
    let found = BTreeMap::from_iter(found.map(|it| ((it.revision, &it.key), it.kv.as_ref())));
    let mut places = expected.keys().chain(found.keys());
    match places.find(|place| expected.get(place) != found.get(place)) {
        Some((revision, _)) => Err(format!(
            "its history has other changes at revision {revision}"
        )),
        None => Ok(()),
    }
}

/// Checks everything but the keys.
fn check_settings(moment: StoreMoment<'_>, image: &RestoredImage) -> Result<(), String> {
    let leases = moment.leases().iter().map(|(id, it)| (*id, it.ttl_s));
    let mut restored_leases = image.leases.clone();
    restored_leases.sort_unstable();
    // Revisions that are left out count as compacted.
    let is_bumped = image.compacted > image.revision;
    // An entry that hands out revisions to shards, or has a sequence, may be restored in part.
    let before = moment.store.at(moment.index.saturating_sub(1)).revision();
    let revisions = moment.revision().min(before + 1)..=moment.revision();
    let parts = [
        ("another revision", revisions.contains(&image.revision)),
        (
            "another oldest revision",
            is_bumped || moment.compacted() == image.compacted,
        ),
        ("other leases", leases.eq(restored_leases)),
        ("other users", has_users(&image.auth, moment.users())),
        ("a secret for tokens", image.auth.secret().is_empty()),
    ];
    match parts.into_iter().find(|(_, is_right)| !is_right) {
        Some((what, _)) => Err(format!(
            "as the state after entry {} it has {what}",
            moment.index
        )),
        None => Ok(()),
    }
}

fn has_users(auth: &AuthStore, users: &ReferenceUsers) -> bool {
    let has_user = |name: &String| {
        let expected = &users.users[name];
        (auth.user(name))
            .is_ok_and(|it| it.password == expected.password && it.roles == expected.roles)
    };
    let has_role = |name: &String| {
        let permissions = auth.permissions(name).unwrap_or_default().into_iter();
        let permissions = permissions.map(|it| ((it.key, it.range_end), it.access));
        name == ROOT || permissions.eq(users.roles[name].clone())
    };
    (auth.is_enabled(), auth.revision()) == (users.is_enabled, users.revision())
        && auth.users().eq(users.users.keys())
        && auth.roles().eq(users.roles.keys())
        && auth.users().all(has_user)
        && auth.roles().all(has_role)
}
