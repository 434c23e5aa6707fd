//! etcd's Cluster service.

use tonic::{Request, Response, Status};

use super::{Frontend, errors};
use crate::{
    api::etcd::with_reason,
    cluster::{AdminCommand, Directory, Member, Roster},
    gateway::{Consistency, RequestContext},
    proto::{
        etcdserverpb as pb,
        etcdserverpb::{
            Introduction, MemberAddRequest, MemberAddResponse, MemberListRequest,
            MemberListResponse, MemberPromoteRequest, MemberPromoteResponse, MemberRemoveRequest,
            MemberRemoveResponse, MemberUpdateRequest, MemberUpdateResponse,
            cluster_server::Cluster,
        },
    },
    types::{Endpoint, NodeId},
};

/// Implementation of etcd's Cluster service. Changes are forwarded to the leader at most once.
#[derive(Clone)]
pub struct ClusterService {
    frontend: Frontend,
    directory: Directory,
}

impl ClusterService {
    /// Creates the service. `directory` knows members that have moved.
    pub fn new(frontend: Frontend, directory: Directory) -> Self {
        ClusterService {
            frontend,
            directory,
        }
    }
}

impl ClusterService {
    /// Encodes all members, by id.
    fn members(&self, roster: &Roster) -> Vec<pb::Member> {
        let members = roster.members.iter();
        members
            .map(|member| self.encode_member(member, roster))
            .collect()
    }

    fn encode_member(&self, member: &Member, roster: &Roster) -> pb::Member {
        let urls = |url: &Option<Endpoint>| url.iter().map(ToString::to_string).collect();
        let is_voter = roster.membership.is_voter(member.id)
            || self.frontend.passes_for_voter(member.id, roster);
        pb::Member {
            id: member.id.0,
            name: member.name.clone(),
            peer_urls: urls(&member.peer),
            client_urls: urls(&member.client),
            is_learner: !is_voter,
            started: member.started,
        }
    }

    /// Executes an administrative command with the deadline of its request. Errors: the caller is no administrator.
    async fn execute<T: Sync>(
        &self,
        method: &'static str,
        request: &Request<T>,
        command: AdminCommand,
    ) -> Result<Roster, Status> {
        let context = self.frontend.admit(method, request).await?;
        let roster = self.frontend.gateway.admin(&command, &context).await;
        roster.map_err(errors::of_request)
    }

    /// Lists the members, for a caller who was admitted.
    #[doc(hidden)]
    pub async fn list(
        &self,
        is_linearizable: bool,
        context: &RequestContext,
    ) -> Result<MemberListResponse, Status> {
        let consistency = match is_linearizable {
            true => Consistency::Linearizable,
            false => Consistency::Stale(0),
        };
        let roster = self.frontend.gateway.roster(consistency, context).await;
        let mut roster = roster.map_err(errors::of_request)?;
        // Without a leader, the list may be empty or have the old URLs of members that restarted. If all have moved, they
        // find each other only through these answers. With a leader, a member's stream may predate its `member update`.
        let gateway = &self.frontend.gateway;
        let is_current = is_linearizable || (gateway.has_leader() && gateway.has_caught_up());
        if !is_current {
            roster.members = self.directory.latest(&roster.members);
        }
        Ok(MemberListResponse {
            header: self.header(),
            members: self.members(&roster),
        })
    }

    fn header(&self) -> Option<pb::ResponseHeader> {
        self.frontend.local_header().encode()
    }
}

/// Parses the URLs of a member. Returns the one that a node with these URLs in `--initial-cluster` would publish.
fn endpoint(urls: &[String]) -> Result<Endpoint, Status> {
    let parse = |url: &String| url.trim().parse().ok().filter(|it: &Endpoint| it.port > 0);
    let all: Option<Vec<Endpoint>> = urls.iter().map(parse).collect();
    let preferred = all.and_then(|all| all.into_iter().min_by_key(Endpoint::preference));
    preferred.ok_or_else(|| bad_urls(urls))
}

fn bad_urls(urls: &[String]) -> Status {
    let reason = format!("{urls:?}; use http://host:port");
    with_reason(errors::invalid("given member URLs are invalid"), &reason)
}

/// Parses the request to add or replace a member.
fn addition(request: &MemberAddRequest) -> Result<AdminCommand, Status> {
    let (name, peer) = (request.name.clone(), endpoint(&request.peer_urls)?);
    Ok(match request.replaces {
        0 => AdminCommand::Add {
            name,
            peer,
            learner: request.is_learner,
        },
        _ if request.is_learner => {
            return Err(errors::invalid(
                "a replacement gets the role of the old member: omit isLearner",
            ));
        }
        old => AdminCommand::Replace {
            old: NodeId(old),
            name,
            peer,
        },
    })
}

/// Parses the request to update a member.
fn update(request: &MemberUpdateRequest) -> Result<AdminCommand, Status> {
    let (id, peer) = (NodeId(request.id), endpoint(&request.peer_urls)?);
    Ok(match request.introduction.clone() {
        None => AdminCommand::Move { id, peer },
        Some(Introduction {
            name,
            client_url,
            first,
        }) => AdminCommand::Introduce {
            id,
            name,
            peer,
            client: endpoint(&[client_url])?,
            first,
            // Unknown until the node has started and publishes them.
            data_dir_id: 0,
            supported_version: 0,
        },
    })
}

#[tonic::async_trait]
impl Cluster for ClusterService {
    async fn member_add(
        &self,
        request: Request<MemberAddRequest>,
    ) -> Result<Response<MemberAddResponse>, Status> {
        let peer = endpoint(&request.get_ref().peer_urls)?;
        let command = addition(request.get_ref())?;
        let roster = self.execute("Cluster/MemberAdd", &request, command).await?;
        let added = roster
            .members
            .iter()
            .find(|member| member.peer.as_ref() == Some(&peer));
        Ok(Response::new(MemberAddResponse {
            header: self.header(),
            member: added.map(|member| self.encode_member(member, &roster)),
            members: self.members(&roster),
        }))
    }

    async fn member_remove(
        &self,
        request: Request<MemberRemoveRequest>,
    ) -> Result<Response<MemberRemoveResponse>, Status> {
        let command = AdminCommand::Remove(NodeId(request.get_ref().id));
        let roster = self
            .execute("Cluster/MemberRemove", &request, command)
            .await?;
        Ok(Response::new(MemberRemoveResponse {
            header: self.header(),
            members: self.members(&roster),
        }))
    }

    async fn member_update(
        &self,
        request: Request<MemberUpdateRequest>,
    ) -> Result<Response<MemberUpdateResponse>, Status> {
        let command = update(request.get_ref())?;
        let roster = self
            .execute("Cluster/MemberUpdate", &request, command)
            .await?;
        Ok(Response::new(MemberUpdateResponse {
            header: self.header(),
            members: self.members(&roster),
        }))
    }

    async fn member_promote(
        &self,
        request: Request<MemberPromoteRequest>,
    ) -> Result<Response<MemberPromoteResponse>, Status> {
        let command = AdminCommand::Promote(NodeId(request.get_ref().id));
        let roster = self
            .execute("Cluster/MemberPromote", &request, command)
            .await?;
        Ok(Response::new(MemberPromoteResponse {
            header: self.header(),
            members: self.members(&roster),
        }))
    }

    async fn member_list(
        &self,
        request: Request<MemberListRequest>,
    ) -> Result<Response<MemberListResponse>, Status> {
        let context = self.frontend.admit("Cluster/MemberList", &request).await?;
        let list = self.list(request.get_ref().linearizable, &context).await;
        list.map(Response::new)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn one_of_several_valid_urls_is_chosen() {
        let parse = |urls: &[&str]| {
            let urls: Vec<String> = urls.iter().map(|url| (*url).to_owned()).collect();
            let endpoint = endpoint(&urls).map_err(|status| status.message().to_owned());
            endpoint.map(|endpoint| endpoint.to_string())
        };
        assert_eq!(parse(&["http://a:5000/"]), Ok("http://a:5000".into()));
        assert_eq!(parse(&["[::1]:5000"]), Ok("http://[::1]:5000".into()));
        assert_eq!(parse(&["https://a:1"]), Ok("https://a:1".into()));
        let several = ["http://localhost:1", "http://b:1", "http://a:1"];
        assert_eq!(parse(&several), Ok("http://a:1".into()));
        for wrong in [
            &[][..],
            &["a:1", "b"],
            &["a"],
            &[":1"],
            &["a:0"],
            &["https://a"],
        ] {
            let said = parse(wrong).unwrap_err();
            assert!(
                said.starts_with("etcdserver: given member URLs are invalid"),
                "{said}"
            );
        }
    }
}
