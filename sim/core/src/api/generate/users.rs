//! Requests of the Auth service.

use bytes::Bytes;
use sisyphus::{
    machine::ROOT,
    rpc::proto::{authpb, etcdserverpb as pb},
};

use super::{OperationDraws, kv::prefixed};
use crate::api::ApiRequest;

/// The password of the user `root`, which it always has, and the first one of all others.
pub const ROOT_PASSWORD: &str = "first";

/// Hashes of the simulation in base64, and as text if the server has to accept them. The others have a cost that is too low,
/// or are no hash.
pub const HASHED_PASSWORDS: [(&str, Option<&str>); 3] = [
    ("NCRzZWNvbmQ=", Some("4$second")),
    ("MyRzZWNvbmQ=", None),
    ("?", None),
];

/// The number of requests that create the first users.
pub(super) const SETUP_STEPS: usize = 11;

/// Returns one of the requests that create the first users, and require clients to authenticate.
pub(super) fn setup_request(step: usize) -> ApiRequest {
    let (user, role) = (format!("user {}", step % 2), format!("role {}", step % 2));
    let add = |name| {
        let password = ROOT_PASSWORD.to_owned();
        ApiRequest::UserAdd(pb::AuthUserAddRequest {
            name,
            password,
            ..Default::default()
        })
    };
    let grant = |user, role| ApiRequest::UserGrantRole(pb::AuthUserGrantRoleRequest { user, role });
    match step {
        0 => add(ROOT.to_owned()),
        1 => grant(ROOT.to_owned(), ROOT.to_owned()),
        2 | 3 => add(user),
        4 | 5 => ApiRequest::RoleAdd(pb::AuthRoleAddRequest { name: role }),
        6 | 7 => grant(user, role),
        8 | 9 => ApiRequest::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest {
            name: role,
            perm: Some(authpb::Permission {
                perm_type: authpb::permission::Type::Readwrite.into(),
                key: prefixed([b"a", b"c"][step % 2]),
                range_end: prefixed([b"d", b"m"][step % 2]),
            }),
        }),
        _ => ApiRequest::AuthEnable(pb::AuthEnableRequest {}),
    }
}

impl OperationDraws<'_> {
    /// Generates a request about users or roles. Most changes grant something.
    pub(super) fn user_request(&mut self) -> ApiRequest {
        if self.memory.setup_step < SETUP_STEPS {
            return setup_request(self.memory.setup_step);
        }
        if !self.memory.needs_login && self.rng.chance(0.4) {
            return setup_request(*self.rng.pick(&[0, 1, SETUP_STEPS, SETUP_STEPS]));
        }
        let (name, role) = (self.name("user"), self.name("role"));
        match self.rng.below(50) {
            0 => ApiRequest::AuthDisable(pb::AuthDisableRequest {}),
            1 => ApiRequest::AuthEnable(pb::AuthEnableRequest {}),
            2..4 => ApiRequest::AuthStatus(pb::AuthStatusRequest {}),
            4..8 => ApiRequest::Authenticate(pb::AuthenticateRequest {
                name,
                password: self.password(),
            }),
            8..12 => {
                let (password, hashed_password) = self.new_password(&name);
                let no_password = name != ROOT && self.rng.chance(0.2);
                let options = (no_password || self.rng.chance(0.3))
                    .then_some(authpb::UserAddOptions { no_password });
                ApiRequest::UserAdd(pb::AuthUserAddRequest {
                    name,
                    password,
                    options,
                    hashed_password,
                })
            }
            12..14 => ApiRequest::UserDelete(pb::AuthUserDeleteRequest { name }),
            14..17 => {
                let (password, hashed_password) = self.new_password(&name);
                ApiRequest::UserChangePassword(pb::AuthUserChangePasswordRequest {
                    name,
                    password,
                    hashed_password,
                })
            }
            17..20 => ApiRequest::UserGet(pb::AuthUserGetRequest { name }),
            20 => ApiRequest::UserList(pb::AuthUserListRequest {}),
            21..27 => ApiRequest::UserGrantRole(pb::AuthUserGrantRoleRequest { user: name, role }),
            27..30 => ApiRequest::UserRevokeRole(pb::AuthUserRevokeRoleRequest { name, role }),
            30..33 => ApiRequest::RoleAdd(pb::AuthRoleAddRequest { name: role }),
            33..35 => ApiRequest::RoleDelete(pb::AuthRoleDeleteRequest { role }),
            35..38 => ApiRequest::RoleGet(pb::AuthRoleGetRequest { role }),
            38 => ApiRequest::RoleList(pb::AuthRoleListRequest {}),
            39..46 => {
                let (key, range_end) = self.permitted_keys();
                let perm = authpb::Permission {
                    perm_type: self.variant(3),
                    key,
                    range_end,
                };
                let perm = self.rng.chance(0.97).then_some(perm);
                ApiRequest::RoleGrantPermission(pb::AuthRoleGrantPermissionRequest {
                    name: role,
                    perm,
                })
            }
            _ => {
                let (key, range_end) = self.permitted_keys();
                ApiRequest::RoleRevokePermission(pb::AuthRoleRevokePermissionRequest {
                    role,
                    key,
                    range_end,
                })
            }
        }
    }

    /// Returns the name of a user that is no administrator at first, and may not exist.
    pub(super) fn ordinary_user(&mut self) -> String {
        format!("user {}", self.rng.pick(&[0, 0, 0, 1, 1, 1, 2]))
    }

    /// Returns the name of a user or a role.
    fn name(&mut self, kind: &str) -> String {
        match self.rng.below(30) {
            0 => String::new(),
            1..4 => ROOT.to_owned(),
            number => format!("{kind} {}", number % 5 / 2),
        }
    }

    fn password(&mut self) -> String {
        match self.rng.below(20) {
            0 => String::new(),
            // The longest one that can be hashed, or one byte more.
            1 => "p".repeat(self.rng.between(71, 72) as usize),
            2..10 => "second".to_owned(),
            _ => ROOT_PASSWORD.to_owned(),
        }
    }

    /// Returns a password and a hashed one. Mostly one of them is empty.
    fn new_password(&mut self, name: &str) -> (String, String) {
        let hashed = self.rng.pick(&HASHED_PASSWORDS).0.to_owned();
        match self.rng.below(10) {
            _ if name == ROOT => (ROOT_PASSWORD.to_owned(), String::new()),
            0 => (self.password(), hashed),
            1..4 => (String::new(), hashed),
            _ => (self.password(), String::new()),
        }
    }

    /// Returns one of few ranges, so that permissions are replaced and revoked as well. They overlap, touch, or leave gaps.
    fn permitted_keys(&mut self) -> (Bytes, Bytes) {
        match self.rng.below(10) {
            0 => (prefixed(b"a"), Bytes::new()),
            1 => (prefixed(b"a"), prefixed(b"c")),
            2..4 => (prefixed(b"a"), prefixed(b"d")),
            4..6 => (prefixed(b"c"), prefixed(b"m")),
            6 => (prefixed(b"d"), Bytes::from_static(&[0])),
            7 => (Bytes::from_static(&[0]), Bytes::from_static(&[0])),
            _ => self.keys(),
        }
    }
}
