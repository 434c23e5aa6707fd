//! etcd's flags, in the form to which the server's command line translates them.

use std::collections::BTreeMap;

use sisyphus::{
    config::{Config, ConfigError},
    lifecycle::settings::{InitialCluster, Settings},
};

use crate::draw::fingerprint;

/// The peer addresses of the members by name: the value of `--initial-cluster`.
pub(crate) type PeerList = BTreeMap<String, String>;

/// The flags that describe the members.
#[derive(Clone, Debug)]
pub(crate) struct MemberFlags {
    /// The name of the node, which `peers` must have.
    pub name: String,
    /// Its address for clients.
    pub client: String,
    pub peers: PeerList,
    /// True for `--initial-cluster-state=existing`.
    pub is_existing: bool,
    /// True if `--initial-cluster` is invalid. The server then lists only itself.
    pub is_faulty: bool,
}

impl MemberFlags {
    /// Returns the flags of a node that lists only itself, as kubeadm's do.
    pub fn alone(name: &str, peer: String, client: String) -> MemberFlags {
        MemberFlags {
            name: name.to_owned(),
            client,
            peers: PeerList::from([(name.to_owned(), peer)]),
            is_existing: false,
            is_faulty: false,
        }
    }

    /// Translates the flags: ids follow the order of the names, the cluster's id is a digest of the list, and the others'
    /// addresses for clients are unknown.
    pub fn command_line(&self) -> Settings {
        let MemberFlags {
            name,
            client,
            peers,
            ..
        } = self;
        let cluster = Config::cluster_of_id(fingerprint(format!("{peers:?}").as_bytes()));
        let peer = &peers[name];
        let mut text = format!("cluster = {cluster:?}\nname = {name:?}\nhistory = \"forever\"\n");
        text += &format!("advertise = {{ peer = {peer:?}, client = {client:?} }}\n");
        for (id, (other, peer)) in (1..).zip(peers) {
            let client = if other == name { client } else { "unknown:0" };
            text += &format!(
                "[[members]]\nid = {id}\nname = {other:?}\npeer = {peer:?}\nclient = {client:?}\n"
            );
        }
        let fault = || ConfigError::new("initial-cluster", name, "is invalid", "correct it");
        let mut settings =
            Settings::from(Config::load(&text, Vec::new()).expect("a valid configuration"));
        settings.startup.initial_cluster = Some(InitialCluster {
            is_existing: self.is_existing,
            client_url: client.parse().expect("a valid address"),
        });
        settings.startup.initial_fault = self.is_faulty.then(fault);
        settings
    }
}
