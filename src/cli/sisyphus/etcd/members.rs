//! The members, addresses and certificates of a node that etcd's settings describe.

use std::{
    collections::BTreeMap,
    net::{SocketAddr, ToSocketAddrs},
};

use toml::{Table, Value};

use super::{
    get, remove, set_default,
    sources::{GivenSettings, Notices, SettingSource},
    table::Treatment,
    translate::refusal,
    value::{items, url, urls_in},
};
use crate::{
    config::{Config, ConfigError},
    rng::Rng,
    types::{Endpoint, Scheme},
};

/// etcd's default URL for clients, to listen on and to advertise.
pub(super) const CLIENT_URL: &str = "http://localhost:2379";

/// The same for peers.
const PEER_URL: &str = "http://localhost:2380";

/// etcd's default of `--initial-cluster-token`.
const TOKEN: &str = "etcd-cluster";

/// Maximum number of initial members.
const FOUNDERS_MAX: usize = 7;

/// Maximum number of members of a running cluster.
const MEMBERS_MAX: usize = 16;

/// The settings that say which member a node is.
const MEMBER_SETTINGS: [&str; 8] = [
    "advertise-client-urls",
    "discovery",
    "discovery-endpoints",
    "discovery-srv",
    "initial-advertise-peer-urls",
    "initial-cluster",
    "initial-cluster-state",
    "initial-cluster-token",
];

/// The fields that have no effect without TLS for clients, with their flags.
pub(super) const CLIENT_TLS: [(&str, &str); 9] = [
    ("security.auto_tls", "auto-tls"),
    ("tls.client.cert_file", "cert-file"),
    ("tls.client.key_file", "key-file"),
    ("tls.client.trusted_ca_file", "trusted-ca-file"),
    ("tls.client.client_cert_auth", "client-cert-auth"),
    ("security.client_crl_file", "client-crl-file"),
    (
        "security.client_cert_allowed_hostname",
        "client-cert-allowed-hostname",
    ),
    ("security.client_cert_file", "client-cert-file"),
    ("security.client_key_file", "client-key-file"),
];

/// The same for peers.
pub(super) const PEER_TLS: [(&str, &str); 10] = [
    ("security.peer_auto_tls", "peer-auto-tls"),
    ("tls.peer.cert_file", "peer-cert-file"),
    ("tls.peer.key_file", "peer-key-file"),
    ("tls.peer.trusted_ca_file", "peer-trusted-ca-file"),
    ("tls.peer.client_cert_auth", "peer-client-cert-auth"),
    ("security.peer_crl_file", "peer-crl-file"),
    ("security.peer_cert_allowed_cn", "peer-cert-allowed-cn"),
    (
        "security.peer_cert_allowed_hostname",
        "peer-cert-allowed-hostname",
    ),
    ("security.peer_client_cert_file", "peer-client-cert-file"),
    ("security.peer_client_key_file", "peer-client-key-file"),
];

/// The peer URLs of the initial members by name. Both are sorted, so that the order in the flag does not matter.
type Founders = BTreeMap<String, Vec<Endpoint>>;

/// Errors: a setting of etcd describes the members, although our own `field` does.
pub(super) fn refuse_beside(settings: &GivenSettings, field: &str) -> Result<(), ConfigError> {
    let Some(given) = MEMBER_SETTINGS.iter().find_map(|name| settings.get(name)) else {
        return Ok(());
    };
    let problem =
        format!("conflicts with `{field}` in our own file, flags or SISYPHUS_* variables");
    Err(ConfigError::new(
        &given.source.to_string(),
        "(set)",
        &problem,
        "describe the members in one way only",
    ))
}

/// Returns the name of the node.
pub(super) fn name(table: &Table) -> String {
    table
        .get("name")
        .and_then(Value::as_str)
        .unwrap_or("default")
        .to_owned()
}

/// Enters the members and the addresses into `table`, which has all other settings. Returns the reason why the node cannot
/// start with an empty data directory, if there is one.
pub(super) fn derive(
    settings: &GivenSettings,
    table: &mut Table,
    is_etcd: bool,
    notices: &mut Notices,
) -> Result<Option<ConfigError>, ConfigError> {
    if is_etcd {
        listen_by_default(table)?;
    }
    drop_unused(
        table,
        &["client", "client_http", "metrics"],
        &CLIENT_TLS,
        notices,
    );
    drop_unused(table, &["peer"], &PEER_TLS, notices);
    let client_url = client_url(settings, table, notices)?;
    let name = name(table);
    let scheme = scheme(table, "peer");
    let is_existing = settings.text("initial-cluster-state") == Some("existing");
    let advertised = advertised(
        settings,
        "initial-advertise-peer-urls",
        table,
        "peer",
        PEER_URL,
    );
    let alone = Founders::from([(name.clone(), advertised.clone())]);
    let (founders, fault) = match founders(settings, &alone, scheme, is_existing) {
        Ok(founders) => (founders, None),
        Err(fault) => (alone, Some(fault)),
    };
    for (name, urls) in founders.iter().filter(|(_, urls)| urls.len() > 1) {
        notices.warnings.push(format!(
            "a member has one peer URL: that of {name} is {}",
            urls[0]
        ));
    }
    // Without a token, our own name of the cluster distinguishes it.
    let token = settings
        .text("initial-cluster-token")
        .or(table.get("cluster").and_then(Value::as_str));
    let cluster = Config::cluster_of_id(cluster_id(token.unwrap_or(TOKEN), &founders));
    let advertise = addresses(&founders[&name][0], client_url.authority());
    table.insert("cluster".to_owned(), cluster.into());
    table.insert(
        "members".to_owned(),
        members(&founders, &name, &client_url).into(),
    );
    table.insert("advertise".to_owned(), advertise.into());
    set_default(table, "name", name);
    remove(table, "startup.initial_cluster");
    // With a fault, `members` has this node alone. The shown settings must not bootstrap such a cluster.
    let existing = is_existing || fault.is_some();
    set_default(table, "startup.initial_cluster.existing", existing);
    set_default(
        table,
        "startup.initial_cluster.client_url",
        client_url.to_string(),
    );
    Ok(fault)
}

/// Sets etcd's default listen URLs. Errors: they would leave the certificate for clients unused.
fn listen_by_default(table: &mut Table) -> Result<(), ConfigError> {
    for (purpose, default) in [("client", CLIENT_URL), ("peer", PEER_URL)] {
        if !listen_urls(table, purpose).is_empty()
            || get(table, &format!("listen.{purpose}")).is_some()
        {
            continue;
        }
        let is_generated = get(table, "security.auto_tls").is_some();
        if purpose == "client" && scheme(table, purpose) == Scheme::Https && !is_generated {
            let problem = format!("defaults to {CLIENT_URL}, which would not use cert-file");
            let remedy =
                "set --listen-client-urls and --advertise-client-urls to URLs with https://";
            return Err(ConfigError::new(
                "listen-client-urls",
                "(unset)",
                &problem,
                remedy,
            ));
        }
        let path = format!("startup.listen_{purpose}_urls");
        remove(table, &path);
        set_default(table, &path, vec![default]);
    }
    Ok(())
}

/// Returns the valid listen URLs for a purpose.
fn listen_urls(table: &Table, purpose: &str) -> Vec<Endpoint> {
    urls_in(get(table, &format!("startup.listen_{purpose}_urls")))
}

/// Returns the scheme that the certificates for `purpose` stand for.
fn scheme(table: &Table, purpose: &str) -> Scheme {
    match get(table, &format!("tls.{purpose}.cert_file")) {
        Some(_) => Scheme::Https,
        None => Scheme::Http,
    }
}

/// Warns of plain listen URLs beside the certificates in `fields`, and removes these if no URL for one of the `purposes`
/// is encrypted. In etcd the scheme alone decides.
fn drop_unused(
    table: &mut Table,
    purposes: &[&str],
    fields: &[(&str, &str)],
    notices: &mut Notices,
) {
    let is_plain = |url: &Endpoint| url.scheme == Scheme::Http;
    let with_data = purposes.iter().filter(|purpose| **purpose != "metrics");
    let plain = with_data
        .flat_map(|purpose| listen_urls(table, purpose))
        .filter(is_plain);
    let plain: Vec<String> = plain.map(|url| url.to_string()).collect();
    let is_set = |path| get(table, path).is_some_and(|value| value.as_bool() != Some(false));
    let flags: Vec<&str> = fields
        .iter()
        .filter(|(path, _)| is_set(path))
        .map(|(_, flag)| *flag)
        .collect();
    if plain.is_empty() || flags.is_empty() {
        return;
    }
    notices.warnings.push(format!(
        "connections to {} have neither encryption nor certificates: only a URL with https:// uses {}",
        plain.join(", "),
        flags.join(", ")
    ));
    if purposes
        .iter()
        .all(|purpose| listen_urls(table, purpose).iter().all(is_plain))
    {
        for (path, _) in fields {
            remove(table, path);
        }
    }
}

/// Returns the advertised URLs in the setting `name`. By default it is `localhost`, with the scheme and the port of a listen
/// URL on all interfaces.
fn advertised(
    settings: &GivenSettings,
    name: &str,
    table: &Table,
    purpose: &str,
    default: &str,
) -> Vec<Endpoint> {
    let urls = settings.urls(name);
    if !urls.is_empty() {
        return urls;
    }
    let mut default = url(default)
        .expect("a valid constant")
        .with_scheme(scheme(table, purpose));
    if let Some(listen) = listen_urls(table, purpose)
        .iter()
        .find(|url| url.host() == "0.0.0.0")
    {
        (default.scheme, default.port) = (listen.scheme, listen.port);
    }
    vec![default]
}

/// Returns the URL for clients that the node publishes. Errors: it is missing, or has a scheme that the node does not serve.
fn client_url(
    settings: &GivenSettings,
    table: &Table,
    notices: &mut Notices,
) -> Result<Endpoint, ConfigError> {
    const NAME: &str = "advertise-client-urls";
    if let Some(listen) = settings.get("listen-client-urls")
        && !matches!(listen.source, SettingSource::Key(_))
        && !settings.has(NAME)
    {
        let remedy = "set --advertise-client-urls to the URL at which clients reach this node";
        return Err(listen.error("needs an advertised URL, as in etcd", remedy));
    }
    let urls = advertised(settings, NAME, table, "client", CLIENT_URL);
    let over_tcp = urls.iter().find(|url| url.socket_path().is_none());
    let first = over_tcp.or(urls.first()).expect("there is a default");
    if urls.len() > 1 {
        notices.harmless.push(format!(
            "a member has one URL for clients: {NAME} publishes {first}"
        ));
    }
    // With listen URLs, another scheme may be that of a proxy.
    if listen_urls(table, "client").is_empty() && first.scheme != scheme(table, "client") {
        let remedy = "use https:// with --cert-file, and http:// without it";
        return Err(ConfigError::new(
            NAME,
            first,
            "does not match the certificates",
            remedy,
        ));
    }
    Ok(first.clone())
}

/// Returns the initial members. `alone` has this node with its advertised URLs, which is the default. Errors: the node
/// cannot found or join a cluster with these settings.
fn founders(
    settings: &GivenSettings,
    alone: &Founders,
    scheme: Scheme,
    is_existing: bool,
) -> Result<Founders, ConfigError> {
    let mut active = settings.iter().filter(|given| given.is_active());
    if let Some(discovery) =
        active.find(|given| given.setting.treatment == Treatment::RefusedAtFirstStart)
    {
        return Err(refusal(discovery));
    }
    let (name, advertised) = alone.first_key_value().expect("it has this node");
    let text = settings.text("initial-cluster");
    let invalid = |problem: &str, remedy: &str| {
        ConfigError::new(
            "initial-cluster",
            text.unwrap_or("(unset)"),
            problem,
            remedy,
        )
    };
    let most = if is_existing {
        MEMBERS_MAX
    } else {
        FOUNDERS_MAX
    };
    let parse = |text| parse_founders(text, is_existing).filter(|founders| founders.len() <= most);
    let founders = text
        .map_or_else(|| Some(alone.clone()), parse)
        .ok_or_else(|| {
            let remedy = format!(
                "use up to {most} of NAME=http://HOST:PORT, separated by commas, each URL once"
            );
            invalid("is invalid", &remedy)
        })?;
    let Some(own) = founders.get(name) else {
        return Err(invalid(
            &format!("lacks this node, {name:?}"),
            "add it, or correct --name",
        ));
    };
    if own[0].scheme != scheme {
        let problem = format!(
            "gives this node the peer URL {}, but it listens with {scheme}://",
            own[0]
        );
        return Err(invalid(
            &problem,
            "use https:// in all peer URLs with --peer-cert-file, and http:// without it",
        ));
    }
    let is_advertised = |listed: &Endpoint| advertised.iter().any(|url| may_be_same(url, listed));
    if !is_existing && !own.iter().any(is_advertised) {
        let problem = format!(
            "gives this node another URL than initial-advertise-peer-urls, {}",
            advertised[0]
        );
        return Err(invalid(&problem, "make them the same"));
    }
    Ok(founders)
}

/// Parses `NAME=URL,…`, in which a name may be repeated. `None` if it is invalid, or a URL is repeated.
///
/// In a cluster that `is_existing`, members that have not started have no name. Each gets one that stands for its place in the list.
fn parse_founders(text: &str, is_existing: bool) -> Option<Founders> {
    let mut founders = Founders::new();
    for (place, item) in items(text).enumerate() {
        let (name, peer) = item.split_once('=')?;
        let name = match name {
            "" if is_existing => format!("unstarted-{place}"),
            "" => return None,
            name => name.to_owned(),
        };
        let peer = url(peer.trim())?;
        if founders.values().flatten().any(|other| *other == peer) {
            return None;
        }
        let urls = founders.entry(name).or_default();
        urls.push(peer);
        urls.sort_by_key(Endpoint::preference);
    }
    Some(founders)
}

/// Returns false if two URLs certainly differ. The name of a pod may not resolve before it runs.
fn may_be_same(first: &Endpoint, second: &Endpoint) -> bool {
    let resolve = |url: &Endpoint| {
        url.authority()
            .to_socket_addrs()
            .map(Vec::<SocketAddr>::from_iter)
    };
    let overlap = || match (resolve(first), resolve(second)) {
        (Ok(first), Ok(second)) => first.iter().any(|address| second.contains(address)),
        _ => true,
    };
    if first.socket_path().is_some() || second.socket_path().is_some() {
        return first == second;
    }
    first == second || (first.scheme, first.port) == (second.scheme, second.port) && overlap()
}

/// Returns the id of a new cluster. As in etcd, it depends on the token and on all founders. It must never change, because
/// founders may run different releases.
fn cluster_id(token: &str, founders: &Founders) -> u64 {
    let founders = founders
        .iter()
        .map(|(name, urls)| format!(",{name}={}", urls[0]));
    Rng::new(0)
        .fork(&format!("{token}{}", String::from_iter(founders)))
        .next_u64()
}

/// Returns the value of `members`. The ids follow the order of the names. Port 0 stands for an unknown address.
fn members(founders: &Founders, own: &str, client_url: &Endpoint) -> Vec<Table> {
    let member = |(id, (name, urls)): (i64, (&String, &Vec<Endpoint>))| {
        let client = match name == own {
            true => client_url.authority(),
            false => "unknown:0".to_owned(),
        };
        let mut member = addresses(&urls[0], client);
        member.insert("id".to_owned(), id.into());
        member.insert("name".to_owned(), name.as_str().into());
        member
    };
    (1..).zip(founders).map(member).collect()
}

fn addresses(peer: &Endpoint, client: String) -> Table {
    let fields = [("peer", peer.authority()), ("client", client)];
    fields
        .into_iter()
        .map(|(field, address)| (field.to_owned(), address.into()))
        .collect()
}
