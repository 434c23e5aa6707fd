//! Validation of a whole configuration. Every error names the field, its value and the remedy.

use std::collections::BTreeSet;

use super::{
    BackupSchedule, Config, ConfigError,
    address::{check_address, check_name},
    server::unassigned,
    two_ports,
};

/// Maximum number of initial members, which is that of all members.
const MEMBERS_MAX: usize = 16;

impl Config {
    /// Validates the configuration. Errors: the first invalid field.
    pub fn check(&self) -> Result<(), ConfigError> {
        if self.cluster.is_empty() {
            return Err(ConfigError::new(
                "cluster",
                "\"\"",
                "is empty",
                "give the cluster a name",
            ));
        }
        if self.data_dir.as_os_str().is_empty() {
            return Err(ConfigError::new(
                "data_dir",
                "\"\"",
                "is empty",
                "set it to a directory",
            ));
        }
        self.check_members()?;
        self.check_own()?;
        self.check_listen()?;
        self.tls.check()?;
        self.auth.check()?;
        self.backup.as_ref().map_or(Ok(()), BackupSchedule::check)?;
        self.limits.check()
    }

    fn check_members(&self) -> Result<(), ConfigError> {
        let count = self.members.len();
        let least = usize::from(self.join.is_empty());
        if !(least..=MEMBERS_MAX).contains(&count) {
            let remedy = format!("list 1 to {MEMBERS_MAX} members, including this node");
            return Err(ConfigError::new(
                "members",
                count,
                "is not a valid number of members",
                &remedy,
            ));
        }
        let (mut seen, mut names) = (BTreeSet::new(), BTreeSet::new());
        for (at, member) in self.members.iter().enumerate() {
            let field = format!("members[{at}].id");
            if member.id.0 == 0 {
                return Err(ConfigError::new(
                    &field,
                    0,
                    "is reserved",
                    "number members from 1",
                ));
            }
            if !seen.insert(member.id) {
                let remedy = "give every member a unique id";
                return Err(ConfigError::new(
                    &field,
                    member.id.0,
                    "is not unique",
                    remedy,
                ));
            }
            let field = format!("members[{at}].name");
            check_name(&field, &member.name)?;
            if !names.insert(&member.name) {
                let remedy = "give every member a unique name";
                return Err(ConfigError::new(
                    &field,
                    format!("{:?}", member.name),
                    "is not unique",
                    remedy,
                ));
            }
            check_address(&format!("members[{at}].peer"), &member.peer)?;
            check_address(&format!("members[{at}].client"), &member.client)?;
        }
        let gets_assigned_id = !self.join.is_empty() && self.node == unassigned();
        if !seen.contains(&self.node) && !gets_assigned_id {
            let ids: Vec<u64> = seen.iter().map(|id| id.0).collect();
            let remedy = format!("use one of {ids:?}, or add this node to members");
            return Err(ConfigError::new(
                "node",
                self.node.0,
                "is not a member",
                &remedy,
            ));
        }
        Ok(())
    }

    /// Validates this node's own name and addresses.
    fn check_own(&self) -> Result<(), ConfigError> {
        for (at, address) in self.join.iter().enumerate() {
            check_address(&format!("join[{at}]"), address)?;
        }
        let own = self.member();
        if own.name.is_empty() {
            let remedy = "set the name of this node with --name NAME";
            return Err(ConfigError::new("name", "(unset)", "is missing", remedy));
        }
        if own.peer.is_empty() {
            let remedy = "set the addresses of this node with --advertise PEER,CLIENT";
            return Err(ConfigError::new(
                "advertise",
                "(unset)",
                "is missing",
                remedy,
            ));
        }
        check_name("name", &own.name)?;
        check_address("advertise.peer", &own.peer)?;
        check_address("advertise.client", &own.client)
    }

    fn check_listen(&self) -> Result<(), ConfigError> {
        let clients = self.listen.client.as_deref().map(two_ports::split);
        for (field, address) in [
            ("listen.peer", self.listen.peer.as_deref()),
            ("listen.client", clients.map(|(client, _)| client)),
            ("listen.client", clients.and_then(|(_, http)| http)),
            ("listen.metrics", self.listen.metrics.as_deref()),
        ] {
            if let Some(address) = address {
                check_address(field, address)?;
            }
        }
        Ok(())
    }
}
