//! Servers that are started with a list of members in their configuration.

use std::ops::Range;

use sisyphus::config::Config;

use super::{ServerLaunch, WayIn, address_of, limits};
use crate::deployment::initial_cluster::name_of;

/// Returns the command line of a machine, which lists these machines.
pub(in crate::deployment) fn launch(machine: usize, listed: Range<usize>) -> ServerLaunch {
    let mut text = format!("node = {}\nhistory = \"forever\"\n", machine + 1);
    for other in listed {
        let id = other + 1;
        let name = name_of(other);
        let client = address_of(other);
        text += &format!("[[members]]\nid = {id}\npeer = \"{name}:2380\"\nclient = \"{client}\"\n");
    }
    let mut config = Config::load(&text, Vec::new()).expect("a valid configuration");
    config.limits = limits();
    ServerLaunch::new(config, WayIn::Configured)
}
