//! The formats of single fields in etcd's messages, which servers and clients share.

use crate::types::NodeId;

/// Returns an alarm for lack of space as a status response contains it among its errors, in etcd's format.
pub fn space_alarm(member: NodeId) -> String {
    format!("memberID:{} alarm:NOSPACE ", member.0)
}

/// Returns an alarm for corruption in the same form.
pub fn corruption_alarm(member: NodeId) -> String {
    format!("memberID:{} alarm:CORRUPT ", member.0)
}

/// Returns true if an error of a status response is an alarm. It concerns any member, and the responding one serves.
pub fn is_alarm(error: &str) -> bool {
    error.starts_with("memberID:") && error.contains(" alarm:")
}

/// Converts a counter to etcd's signed type. No counter reaches 2^63 in a cluster's lifetime.
pub fn signed(number: u64) -> i64 {
    i64::try_from(number).unwrap_or(i64::MAX)
}
