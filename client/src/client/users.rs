//! Users and roles.

use tonic::{Response, Status, transport::Channel};

use super::{Client, ClientError, call::AttemptMetadata};
use crate::rpc::proto::etcdserverpb::auth_client::AuthClient;

impl Client {
    /// Makes a call of the Auth service, at most once if its outcome is unknown.
    pub async fn auth<T, F>(
        &mut self,
        send: impl Fn(AuthClient<Channel>, AttemptMetadata) -> F,
    ) -> Result<T, ClientError>
    where
        F: Future<Output = Result<Response<T>, Status>>,
    {
        self.admin(|channel, metadata| send(AuthClient::new(channel), metadata))
            .await
    }
}
