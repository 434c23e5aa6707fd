//! The spellings of release 0.1, which had one port for gRPC and another one for HTTP.
//!
//! | 0.1 | becomes |
//! |---|---|
//! | `grpc` of a member or of `advertise` | its `client` |
//! | `listen.grpc` | the first address in `listen.client` |
//! | `listen.http`, or else the port of this node's own `http` | the second address in `listen.client` |
//! | `http` of other members | nothing: their `client` serves HTTP as well |
//! | no `history` beside an address for HTTP | `"forever"`, because 0.1 kept all revisions |
//!
//! The second address has no field of its own, because programs construct [`Config`] and [`Listen`](super::Listen) with
//! all their fields. The server's settings take it out at once ([`Config::take_listen_http`]).

use toml::{Table, Value};

use super::{
    Config, ConfigError, HistoryLimit,
    address::{check_address, listen_address},
};

/// The addresses for HTTP in a configuration, which [`Config`] has no fields for.
#[derive(Debug)]
pub(super) struct HttpAddresses {
    /// Those of the initial members, in their order.
    members: Vec<Option<String>>,
    /// The one in `advertise`.
    advertised: Option<String>,
    /// The one in `listen`.
    listen: Option<String>,
    /// True if `listen.client` is given under this name.
    has_listen_client: bool,
    /// True if `history` is given.
    has_history: bool,
}

impl HttpAddresses {
    /// Removes the addresses for HTTP from a parsed file, and renames those for gRPC. Errors: an invalid address, or a
    /// table with both spellings.
    pub fn take(file: &mut Table) -> Result<HttpAddresses, ConfigError> {
        let listen_client = file.get("listen").and_then(|listen| listen.get("client"));
        let has_listen_client = listen_client.is_some();
        let members = file.get_mut("members").and_then(Value::as_array_mut);
        let members = members.into_iter().flatten().enumerate();
        let members = members
            .map(|(at, member)| respell(&format!("members[{at}]"), Some(member)))
            .collect::<Result<_, _>>()?;
        Ok(HttpAddresses {
            members,
            advertised: respell("advertise", file.get_mut("advertise"))?,
            listen: respell("listen", file.get_mut("listen"))?,
            has_listen_client,
            has_history: file.contains_key("history"),
        })
    }

    /// Makes the node listen on its address for HTTP, if it has one. `config` must be valid. Errors: `listen.client`
    /// leaves open whether that address shall be served.
    pub fn apply(self, config: &mut Config) -> Result<(), ConfigError> {
        let http = match (&self.listen, self.own(config)) {
            (None, None) => return Ok(()),
            (Some(listen), _) => listen.clone(),
            (None, Some(own)) if self.has_listen_client => {
                return Err(ConfigError::new(
                    "listen.client",
                    format!("{:?}", config.listen_client()),
                    &format!("conflicts with this node's deprecated address for HTTP, {own:?}"),
                    "give the node the addresses PEER,CLIENT, or use --listen-grpc and --listen-http",
                ));
            }
            (None, Some(own)) => listen_address(None, own),
        };
        config.listen.client = Some(format!("{},{http}", config.listen_client()));
        if !self.has_history {
            config.history = HistoryLimit::Forever;
        }
        Ok(())
    }

    /// The address for HTTP at which others reach this node.
    fn own(&self, config: &Config) -> Option<&String> {
        if config.advertise.is_some() {
            return self.advertised.as_ref();
        }
        let mut members = config.members.iter().zip(&self.members);
        let own = members.find(|(member, _)| member.id == config.node);
        own.and_then(|(_, http)| http.as_ref())
    }
}

/// Renames `grpc` to `client` in the table at `path`, and removes `http`. Returns the latter.
fn respell(path: &str, value: Option<&mut Value>) -> Result<Option<String>, ConfigError> {
    let Some(table) = value.and_then(Value::as_table_mut) else {
        return Ok(None);
    };
    let grpc = take_address(path, table, "grpc")?;
    let http = take_address(path, table, "http")?;
    table.extend(grpc.map(|grpc| ("client".to_owned(), grpc.into())));
    Ok(http)
}

/// Removes a deprecated address from the table at `path`.
fn take_address(path: &str, table: &mut Table, name: &str) -> Result<Option<String>, ConfigError> {
    let Some(value) = table.remove(name) else {
        return Ok(None);
    };
    let field = format!("{path}.{name}");
    if table.contains_key("client") {
        let problem = format!("is a deprecated spelling, and conflicts with {path}.client");
        let remedy =
            "remove it from the file, the flags and the variables: `client` serves gRPC and HTTP";
        return Err(ConfigError::new(&field, value, &problem, remedy));
    }
    let address = value
        .as_str()
        .map_or_else(|| value.to_string(), str::to_owned);
    check_address(&field, &address)?;
    Ok(Some(address))
}

/// Splits the value of `listen.client` into the address for all clients and the deprecated one for HTTP.
pub(super) fn split(listen: &str) -> (&str, Option<&str>) {
    match listen.split_once(',') {
        Some((client, http)) => (client, Some(http)),
        None => (listen, None),
    }
}

impl Config {
    /// Removes the address for HTTP from `listen.client`, and returns it.
    #[doc(hidden)]
    pub fn take_listen_http(&mut self) -> Option<String> {
        let (client, http) = split(self.listen.client.as_deref()?);
        let http = http?.to_owned();
        self.listen.client = Some(client.to_owned());
        Some(http)
    }

    /// The name of [`Config::listen_client`] in release 0.1.
    pub fn listen_grpc(&self) -> String {
        self.listen_client()
    }

    /// The listen address for HTTP in a configuration of release 0.1; otherwise that for all clients.
    pub fn listen_http(&self) -> String {
        let listen = self.listen.client.as_deref();
        let http = listen.and_then(|listen| split(listen).1);
        http.map_or_else(|| self.listen_client(), str::to_owned)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const MEMBERS: &str = r#"members = [
        { id = 1, peer = "a:5001", grpc = "a:9001", http = "a:8001" },
        { id = 2, peer = "b:5002", grpc = "b:9002", http = "b:8002" },
        { id = 3, peer = "c:2380", client = "c:2379" },
    ]"#;

    fn load(more: &str) -> Result<Config, ConfigError> {
        Config::load(&format!("{MEMBERS}\n{more}"), Vec::new())
    }

    fn listens(more: &str) -> [String; 2] {
        let config = load(more).unwrap();
        [config.listen_grpc(), config.listen_http()]
    }

    #[test]
    fn a_node_listens_on_both_of_its_own_addresses() {
        assert_eq!(listens("node = 2"), ["[::]:9002", "[::]:8002"]);
        assert_eq!(listens("name = 'node-1'"), ["[::]:9001", "[::]:8001"]);
        assert_eq!(listens("node = 3"), ["[::]:2379", "[::]:2379"]);
        assert_eq!(load("node = 2").unwrap().member().client, "b:9002");
    }

    #[test]
    fn advertise_and_listen_override_the_member_entry() {
        let old = "advertise = { peer = 'd:5', grpc = 'd:9', http = 'localhost:8' }";
        let new = "advertise = { peer = 'd:5', client = 'd:9' }";
        for (more, expected) in [
            (old, ["[::]:9", "localhost:8"]),
            (new, ["[::]:9", "[::]:9"]),
            ("listen.grpc = 'e:1'", ["e:1", "[::]:8001"]),
            ("listen.http = 'e:2'", ["[::]:9001", "e:2"]),
        ] {
            assert_eq!(listens(&format!("node = 1\n{more}")), expected, "{more}");
        }
        let joining = load(&format!("name = 'd'\n{old}")).unwrap();
        assert_eq!(joining.join, ["a:9001", "b:9002", "c:2379"]);
    }

    #[test]
    fn all_revisions_are_kept_unless_the_history_is_set() {
        let history = |more| load(more).unwrap().history;
        assert_eq!(history("node = 1"), HistoryLimit::Forever);
        assert_eq!(history("node = 1\nhistory = 5"), HistoryLimit::Revisions(5));
        assert_eq!(history("node = 3"), HistoryLimit::default());
    }

    #[test]
    fn conflicts_and_invalid_addresses_name_their_field() {
        for (more, field) in [
            ("listen = { client = 'e:1', grpc = 'e:2' }", "listen.grpc"),
            ("listen = { client = 'e:1', http = 'e:2' }", "listen.http"),
            ("listen.client = 'e:1'", "listen.client"),
            ("listen.http = 8000", "listen.http"),
            ("listen.grpc = 'e:1,e:2'", "listen.grpc"),
            (
                "advertise = { peer = 'd:5', client = 'd:9', http = 'd:8' }",
                "advertise.http",
            ),
        ] {
            let error = load(&format!("node = 1\n{more}")).unwrap_err();
            assert_eq!(error.field, field, "{error}");
        }
    }

    #[test]
    fn the_shown_configuration_can_be_loaded_again() {
        let config = load("node = 1").unwrap();
        let shown = toml::to_string(&config).unwrap();
        assert_eq!(Config::load(&shown, Vec::new()), Ok(config));
    }
}
