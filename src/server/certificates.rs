//! The certificates of a node, the cluster secret, and its logins to other nodes.

use std::path::Path;

use crate::{
    client::{ClientSecurity, Login},
    config::{Config, ConfigError, TlsFiles},
    env::{Clock, machine_rng, read_file},
    lifecycle::{
        Dialer,
        settings::{MirrorOptions, SecurityOptions},
    },
    peers::{ClusterSecret, PeerSecurity},
    tls::{TlsContext, load_port, set_member_hosts, verifies_members, with_ca_name},
    types::Endpoint,
};

/// The certificates of both ports; `None` for a port that is not encrypted.
#[derive(Clone, Debug)]
pub(super) struct Certificates {
    pub client: Option<TlsContext>,
    /// With the cluster secret.
    pub peer: PeerSecurity,
    /// The user who adds this node to a cluster that has users.
    join_user: Option<Login>,
}

impl Certificates {
    /// Reads the configured files. Errors: the first file that cannot be used.
    pub async fn load(
        config: &Config,
        options: &SecurityOptions,
        clock: &Clock,
    ) -> Result<Certificates, ConfigError> {
        let load = async |path, files: &TlsFiles, more, policy| match files.is_enabled() {
            true => {
                let loaded = load_port(path, files, more, policy, clock.clone()).await;
                loaded.map(Some)
            }
            false => Ok(None),
        };
        // Members also ask each other through their client ports, whose authority may not be configured there.
        let authorities = config.tls.peer.trusted_ca_file.iter().cloned().collect();
        let certificates = Certificates {
            client: load(
                "tls.client",
                &config.tls.client,
                authorities,
                options.client_policy()?,
            )
            .await?,
            peer: PeerSecurity {
                tls: load(
                    "tls.peer",
                    &config.tls.peer,
                    Vec::new(),
                    options.peer_policy(config)?,
                )
                .await?,
                secret: ClusterSecret::load_step(
                    config.cluster_secret_file.as_deref(),
                    options.accept_cluster_secret_file.as_deref(),
                    options.accept_peers_without_secret,
                )
                .await?,
            },
            join_user: match &config.join_user_file {
                Some(file) => Some(read_login("join_user_file", file).await?),
                None => None,
            },
        };
        let PeerSecurity { tls, secret } = &certificates.peer;
        if let Some(tls) = tls {
            set_member_hosts(tls, configured_hosts(config));
        }
        for warning in options.warnings(config) {
            tracing::warn!("{warning}");
        }
        let is_verified = tls.as_ref().is_some_and(verifies_members);
        if is_verified && secret.is_some() {
            tracing::info!(
                "peers with TLS are authenticated by their certificates; the cluster secret applies to the others"
            );
        } else if secret.is_some() && options.accept_peers_without_secret {
            tracing::warn!(
                "peers without the cluster secret are accepted: remove --accept-peers-without-secret when all members \
                 send it"
            );
        } else if !is_verified && secret.is_none() && !config.is_on_loopback() {
            tracing::warn!(
                "peers are not authenticated: anyone who reaches {} can act as a member, and change or delete all \
                 data; use --peer-cert-file, or at least --cluster-secret-file",
                config.listen_peer()
            );
        }
        Ok(certificates)
    }

    /// Returns the means to ask other members at their ports for clients.
    pub fn dialer(&self, clock: &Clock) -> Dialer {
        let security = ClientSecurity {
            login: self.join_user.clone(),
            tls: self.client.clone(),
        };
        Dialer {
            security,
            clock: clock.clone(),
            rng: machine_rng(),
        }
    }
}

/// Reads the certificates and the login for the source of a mirror. Errors: the first file that cannot be used.
pub(super) async fn source_security(
    options: &MirrorOptions,
    clock: &Clock,
) -> Result<ClientSecurity, ConfigError> {
    let mut security = ClientSecurity::default();
    if let Some(files) = options.tls_files() {
        let tls = TlsContext::load("mirror", &files, Vec::new(), clock.clone()).await?;
        security.tls = Some(with_ca_name(tls, "--mirror-cacert"));
    }
    if let Some(file) = &options.user_file {
        security.login = Some(read_login("mirror.user_file", file).await?);
    }
    Ok(security)
}

/// Returns the hosts of the members in the configuration, which count until the node has a list of members.
fn configured_hosts(config: &Config) -> Vec<String> {
    let members = config.members.iter().map(|member| &member.peer);
    let urls = members.chain(config.advertise.iter().map(|own| &own.peer));
    let urls = urls.filter_map(|url| url.parse::<Endpoint>().ok());
    urls.map(|url| url.host().to_owned()).collect()
}

/// Reads the file that a field names, with `NAME:PASSWORD`. White space around it is ignored.
async fn read_login(field: &str, file: &Path) -> Result<Login, ConfigError> {
    let unusable = |problem: String| {
        let remedy = "use a file that this user can read, with the text NAME:PASSWORD";
        ConfigError::new(field, file.display(), &problem, remedy)
    };
    let bytes = read_file(file).await;
    let bytes = bytes.map_err(|error| unusable(format!("cannot be read: {error}")))?;
    let text =
        sisyphus_input::text(&bytes).map_err(|error| unusable(format!("is invalid: {error}")))?;
    let login: Result<Login, _> = text.trim().parse();
    login.map_err(|problem| unusable(format!("is invalid: {problem}")))
}
