//! The parts of etcd's Maintenance service that the released Rust types cannot get: three fields of the status, and `Downgrade`.

use std::{convert::Infallible, num::NonZero};

use axum::{body::Body, http, routing::post};
use prost::{
    DecodeError, Message,
    bytes::{Buf, BufMut},
    encoding::{DecodeContext, WireType},
};
use sisyphus_proto::Buffered;
use tonic::{
    Request, Response, Status,
    codegen::BoxFuture,
    server::{Grpc, UnaryService},
    service::Routes,
};

use crate::{
    api::{
        etcd::{ETCD_CLUSTER_VERSION, not_done, signed, with_reason},
        grpc::{Frontend, MaintenanceService, errors::invalid, quota_bytes},
    },
    gateway::Gateway,
    proto::etcdserverpb::{StatusRequest, StatusResponse, maintenance_server::Maintenance},
};

/// The refusal of `Downgrade`.
const NO_DOWNGRADE: &str = "SisyphusDB cannot be downgraded to an earlier etcd: save a snapshot and restore it there; see docs/migration.md";

/// Answers `Status` with all fields.
#[derive(Clone)]
pub(super) struct StatusMethod {
    pub maintenance: MaintenanceService,
    pub gateway: Gateway,
    /// The configured quota.
    pub quota_bytes: Option<NonZero<u64>>,
}

/// Refuses `Downgrade`.
#[derive(Clone)]
struct DowngradeMethod(Frontend);

/// The part of a `DowngradeRequest` that decides its error.
#[derive(Message)]
struct DowngradeTarget {
    #[prost(string, tag = "2")]
    version: String,
}

/// The fields that [`StatusResponse`] lacks.
#[derive(Message)]
struct LaterFields {
    #[prost(string, tag = "11")]
    storage_version: String,
    #[prost(int64, tag = "12")]
    db_size_quota: i64,
    #[prost(message, optional, tag = "13")]
    downgrade_info: Option<()>,
}

/// A status with all fields. The encodings of two messages in a row are that of one with the fields of both.
pub(super) struct WholeStatus(StatusResponse, LaterFields);

/// Adds both methods. Their routes take precedence over that of the whole service.
pub(super) fn add_to(routes: Routes, status: StatusMethod, frontend: Frontend) -> Routes {
    let downgrade = DowngradeMethod(frontend);
    let router = routes
        .into_axum_router()
        .route(
            "/etcdserverpb.Maintenance/Status",
            post(move |request| call(status, request)),
        )
        .route(
            "/etcdserverpb.Maintenance/Downgrade",
            post(move |request| call(downgrade, request)),
        );
    Routes::from(router)
}

async fn call<M: Message + Default + 'static, S: UnaryService<M, Response: Message + 'static>>(
    method: S,
    request: http::Request<Body>,
) -> Result<http::Response<tonic::body::Body>, Infallible> {
    Ok(Grpc::new(Buffered::default()).unary(method, request).await)
}

impl UnaryService<StatusRequest> for StatusMethod {
    type Response = WholeStatus;
    type Future = BoxFuture<Response<WholeStatus>, Status>;

    fn call(&mut self, request: Request<StatusRequest>) -> Self::Future {
        let method = self.clone();
        Box::pin(async move {
            let response = method.maintenance.status(request).await?;
            let store_bytes = response.get_ref().db_size.unsigned_abs();
            let configured = method.quota_bytes.map(NonZero::get);
            let quota = quota_bytes(configured, store_bytes, &method.gateway.status().disk);
            let later = LaterFields {
                storage_version: ETCD_CLUSTER_VERSION.to_owned(),
                db_size_quota: signed(quota.unwrap_or(u64::MAX)),
                downgrade_info: Some(()),
            };
            Ok(response.map(|status| WholeStatus(status, later)))
        })
    }
}

impl UnaryService<DowngradeTarget> for DowngradeMethod {
    type Response = ();
    type Future = BoxFuture<Response<()>, Status>;

    fn call(&mut self, request: Request<DowngradeTarget>) -> Self::Future {
        let frontend = self.0.clone();
        Box::pin(async move {
            frontend.admit("Maintenance/Downgrade", &request).await?;
            let version = request.get_ref().version.as_str();
            Err(match version.is_empty() || version.starts_with("3.5") {
                true => not_done(Status::unimplemented(format!("etcdserver: {NO_DOWNGRADE}"))),
                // etcd refuses these too.
                false => with_reason(invalid("invalid downgrade target version"), NO_DOWNGRADE),
            })
        })
    }
}

impl Message for WholeStatus {
    fn encode_raw(&self, out: &mut impl BufMut) {
        self.0.encode_raw(out);
        self.1.encode_raw(out);
    }

    fn merge_field(
        &mut self,
        tag: u32,
        wire_type: WireType,
        input: &mut impl Buf,
        context: DecodeContext,
    ) -> Result<(), DecodeError> {
        match tag {
            11..=13 => self.1.merge_field(tag, wire_type, input, context),
            _ => self.0.merge_field(tag, wire_type, input, context),
        }
    }

    fn encoded_len(&self) -> usize {
        self.0.encoded_len() + self.1.encoded_len()
    }

    fn clear(&mut self) {
        self.0.clear();
        self.1.clear();
    }
}
