//! etcd's flags, in the form to which the server's command line translates them.

use std::collections::BTreeMap;

use sisyphus::{config::Config, lifecycle::InitialCluster};

use crate::{
    deployment::site::{ServerLaunch, WayIn, address_of, limits},
    draw::fingerprint,
};

/// The peer addresses of the members by name: the value of `--initial-cluster`.
pub(super) type PeerList = BTreeMap<String, String>;

/// Returns the name of the node on a machine.
pub(in crate::deployment) fn name_of(machine: usize) -> String {
    format!("m{machine}")
}

/// Returns the command line of the node `name` on a machine, as the server derives it from etcd's flags: ids follow the order
/// of the names, the cluster's id is a digest of the list, and the others' addresses for clients are unknown.
pub(in crate::deployment) fn etcd_launch(
    machine: usize,
    name: &str,
    list: &PeerList,
    is_existing: bool,
) -> ServerLaunch {
    let cluster = Config::cluster_of_id(fingerprint(format!("{list:?}").as_bytes()));
    let mut text = format!("cluster = {cluster:?}\nname = {name:?}\nhistory = \"forever\"\n");
    let own = address_of(machine).to_string();
    text += &format!(
        "advertise = {{ peer = {:?}, client = {own:?} }}\n",
        list[name]
    );
    for (id, (other, peer)) in (1..).zip(list) {
        let client = if other == name { &own } else { "unknown:0" };
        text += &format!(
            "[[members]]\nid = {id}\nname = {other:?}\npeer = {peer:?}\nclient = {client:?}\n"
        );
    }
    let config = Config::load(&text, Vec::new()).expect("a valid configuration");
    ServerLaunch::new(
        Config {
            limits: limits(),
            ..config
        },
        WayIn::Etcd(InitialCluster {
            is_existing,
            client_url: own.parse().expect("a valid address"),
            fault: None,
        }),
    )
}
