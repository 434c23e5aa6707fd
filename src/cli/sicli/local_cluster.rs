//! The endpoints that are used if none are given: those of a cluster on this machine.

use std::time::Duration;

use super::{common::Common, endpoints::ask_all};
use crate::{client::Connections, env::task::timeout};

/// The endpoints of `sisyphus dev`.
const LOCAL: [&str; 3] = ["127.0.0.1:2379", "127.0.0.1:22379", "127.0.0.1:32379"];

/// The default endpoints of release 0.1, whose scripts start servers there.
const FORMER: [&str; 3] = ["127.0.0.1:9001", "127.0.0.1:9002", "127.0.0.1:9003"];

/// The time for an endpoint on this machine to respond.
const PROBE_TIMEOUT: Duration = Duration::from_secs(1);

/// Returns the endpoints of the flag or the variable, or else those of the local cluster. It connects to nothing
/// unless the command `is_online`.
pub(super) async fn endpoints(common: &Common, is_online: bool) -> Vec<String> {
    if !common.endpoints.is_empty() {
        return common.endpoints.clone();
    }
    let (local, former) = (LOCAL.map(String::from), FORMER.map(String::from));
    // Release 0.1 had neither users nor TLS, and no password shall go to a port that nobody named.
    let is_plain = common.user.is_none() && common.cert.is_none() && common.cacert.is_none();
    if is_online && is_plain && has_former_cluster_only(&local, &former).await {
        eprintln!(
            "sicli: using the deprecated default endpoints {}; name them with --endpoints",
            former.join(",")
        );
        return former.into();
    }
    local.into()
}

/// Returns true if nothing listens on any of `local`, and one of `former` is a node. Other programs use those ports too.
async fn has_former_cluster_only(local: &[String], former: &[String]) -> bool {
    for address in local {
        let connected = timeout(PROBE_TIMEOUT, tokio::net::TcpStream::connect(address)).await;
        // A timeout means that a server is there, but busy.
        if !matches!(connected, Ok(Err(_))) {
            return false;
        }
    }
    let Ok(connections) = Connections::new(former) else {
        return false;
    };
    let are_nodes = ask_all(&connections, |connections, at| async move {
        let status = connections.status(at, PROBE_TIMEOUT).await;
        status.is_ok_and(|status| !status.server_version.is_empty())
    });
    are_nodes.await.contains(&true)
}

#[cfg(test)]
mod tests {
    use tokio::net::{TcpListener, TcpSocket};

    use super::*;
    use crate::{config::Config, server::Server};

    #[tokio::test]
    async fn the_former_endpoints_are_used_only_if_they_alone_have_a_node() {
        let scratch = tempfile::tempdir().unwrap();
        let dir = scratch.path().join("data");
        let file = format!(
            "node = 1\ndata_dir = {dir:?}\nmembers = [{{ id = 1, peer = '127.0.0.1:0', client = '127.0.0.1:0' }}]"
        );
        let server = Server::start(Config::load(&file, Vec::new()).unwrap());
        let server = server.await.unwrap();
        let node = server.addresses().client.to_string();
        // A socket that is bound and does not listen refuses connections, and keeps its port from others.
        let refusing = TcpSocket::new_v4().unwrap();
        refusing.bind(([127, 0, 0, 1], 0).into()).unwrap();
        let nobody = refusing.local_addr().unwrap().to_string();
        let silent = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let stranger = silent.local_addr().unwrap().to_string();
        for (local, former, expected) in [
            ([&nobody, &nobody], [&nobody, &node], true),
            ([&nobody, &stranger], [&node, &node], false),
            ([&nobody, &nobody], [&nobody, &stranger], false),
        ] {
            let (local, former) = (local.map(String::clone), former.map(String::clone));
            let found = has_former_cluster_only(&local, &former).await;
            assert_eq!(found, expected, "{local:?} {former:?}");
        }
        server.stop().await;
    }
}
