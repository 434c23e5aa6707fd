//! The state that a node derives in memory, which restarts and snapshots have to rebuild: it must be that of the log.

use sisyphus::{
    machine::{AuthStore, AuthenticatedUser, Caller, KeyRange, ROOT, Reader},
    types::{Index, NodeId},
};
use sisyphus_sim_core::oracle::{OracleResult, Violation};

use super::requests::key_range;
use crate::oracle::reference::{ReferenceStore, ReferenceUsers, StoreMoment};

/// A part in which a reader differs from the log.
enum ReaderDifference {
    Revisions,
    /// The settings of this name.
    Settings(&'static str),
}

/// Checks what the readers of `node` see. It has applied the entry at `applied`, and may be installing a later snapshot.
pub(in crate::oracle) fn check_settings(
    reference: &ReferenceStore,
    node: NodeId,
    applied: Index,
    reader: &Reader,
) -> OracleResult {
    let mut moments = reference.since(applied);
    let Some(first) = moments.next().filter(|_| applied >= reference.at(0).index) else {
        return Ok(());
    };
    let lasting = difference(first, reader)
        .filter(|_| moments.all(|later| difference(later, reader).is_some()));
    let what = match lasting {
        None => return Ok(()),
        Some(ReaderDifference::Revisions) => format!(
            "revision {} and a history from {} on, but the log leads to {} and {}",
            reader.revision(),
            reader.compacted(),
            first.revision(),
            first.compacted()
        ),
        Some(ReaderDifference::Settings(name)) => format!("other {name} than the log"),
    };
    Err(Violation::new(
        "AUD",
        format!("after entry {applied}, {node} has {what}"),
    ))
}

/// Returns the first part that differs.
fn difference(moment: StoreMoment<'_>, reader: &Reader) -> Option<ReaderDifference> {
    if reader.revision() != moment.revision() || reader.compacted() != moment.compacted() {
        return Some(ReaderDifference::Revisions);
    }
    let settings = reader.settings();
    let users = moment.users();
    let auth = &settings.auth;
    let has_user = |(name, user): (&String, &crate::oracle::reference::ReferenceUser)| {
        auth.user(name)
            .is_ok_and(|own| own.password == user.password && own.roles == user.roles)
    };
    let has_role = |name: &String| {
        let own = auth.permissions(name).unwrap_or_default().into_iter();
        name == ROOT
            || own
                .map(|it| ((it.key, it.range_end), it.access))
                .eq(users.roles[name].clone())
    };
    let parts = [
        (
            "alarms",
            settings.alarms == *moment.alarms()
                && reader.corruption_alarms().is_subset(moment.corrupt()),
        ),
        (
            "settings of users",
            (auth.is_enabled(), auth.revision(), auth.secret())
                == (users.is_enabled, users.revision(), &users.secret),
        ),
        (
            "users",
            auth.users().eq(users.users.keys()) && users.users.iter().all(has_user),
        ),
        (
            "roles",
            auth.roles().eq(users.roles.keys()) && users.roles.keys().all(has_role),
        ),
        ("permissions", permits_the_same(auth, users)),
    ];
    parts
        .into_iter()
        .find(|(_, is_equal)| !is_equal)
        .map(|(name, _)| ReaderDifference::Settings(name))
}

/// Compares what each user may read of the ranges of all roles, with a login of today and with the oldest one.
fn permits_the_same(auth: &AuthStore, users: &ReferenceUsers) -> bool {
    let ranges = users.roles.values().flat_map(|role| role.keys());
    let ranges: Vec<KeyRange> = ranges
        .map(|(key, end)| key_range(key, end))
        .chain([KeyRange::all()])
        .collect();
    let logins = users.users.keys().flat_map(|name| {
        [2, users.revision()].map(|as_of| AuthenticatedUser {
            name: name.clone(),
            as_of,
        })
    });
    let access = sisyphus::machine::Access::Read;
    logins.map(|user| Caller::User(user.into())).all(|caller| {
        ranges
            .iter()
            .all(|keys| auth.check_read(&caller, keys) == users.check(&caller, access, keys))
    })
}
