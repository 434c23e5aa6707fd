//! The members of a cluster. [`sisyphus_cluster`] documents their design.

pub use sisyphus_cluster::{
    AcceptedStream, AdminCommand, AdminError, AdminErrorKind, Announcements, ClusterView,
    Directory, Hello, LeaderView, MEMBERS_MAX, Member, Members, MembersError, MembershipPlan,
    PeerRejected, Roster, plan,
};

#[doc(hidden)]
pub use sisyphus_cluster::{
    CERTIFICATE_REQUIRED, ClusterOrigin, NotStartedClaim, PeerRejection, Reason, RejectionKind,
    StatedOrigin,
};
