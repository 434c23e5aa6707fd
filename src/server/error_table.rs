//! Compares the conversions of both front ends with the tables of errors in the manual, and with etcd's.

use std::collections::BTreeMap;

use axum::response::IntoResponse;
use tonic::Status;

use super::http::error::HttpError;
use crate::{
    api::{
        etcd::{InvalidRequest, is_not_done},
        grpc::errors,
    },
    cluster::{AdminError, AdminErrorKind, Reason},
    gateway::GatewayError,
    machine::{Refusal, decode_outcome},
    types::ShardId,
};

/// Returns a refusal of every kind, and every error about users, by their numbers in the encoding of outcomes.
fn refusals() -> Vec<Refusal> {
    let decode = |kind, field, fields| {
        let bytes = [vec![1, kind], vec![field; fields]].concat();
        decode_outcome(bytes.into()).ok()?.err()
    };
    let numbers = (1..=u8::MAX).flat_map(|kind| (0..32).map(move |field| (kind, field)));
    let refusals = numbers
        .flat_map(|(kind, field)| (0..12).filter_map(move |fields| decode(kind, field, fields)));
    refusals.collect()
}

/// Returns errors of every kind, each with true if the request may have had an effect.
fn errors() -> Vec<(GatewayError, bool)> {
    use AdminErrorKind::*;
    let text = || "a detail".to_owned();
    let admin = [
        NotFound,
        Exists,
        NotLearner,
        NotReady,
        Unhealthy,
        Impossible,
        BadTransferee,
        Denied,
    ];
    let all = [
        GatewayError::Invalid(text().into()),
        GatewayError::Unavailable(text().into()),
        GatewayError::Unavailable(Reason::ShardBehind(ShardId(2))),
        GatewayError::Invalid(Reason::ReadOnly(text())),
        GatewayError::Invalid(Reason::Fenced),
        GatewayError::NoSpace,
        GatewayError::TooLarge(text()),
        GatewayError::Unknown(text().into()),
        GatewayError::Failed(text()),
    ];
    let all = all
        .into_iter()
        .chain(admin.map(|kind| AdminError::new(kind, text()).into()));
    let may_be_done = |error: &GatewayError| {
        use Refusal::{ReplyNotKept, SessionExpired, StaleRequest};
        matches!(
            error,
            GatewayError::Unknown(_)
                | GatewayError::Failed(_)
                | GatewayError::Refused(StaleRequest(_) | SessionExpired(_) | ReplyNotKept { .. })
        )
    };
    let all = all.chain(refusals().into_iter().map(GatewayError::Refused));
    all.map(|error| (error.clone(), may_be_done(&error)))
        .collect()
}

/// Checks the table with this first column: it has every code, and says "none" exactly where no error has an effect.
fn check(column: &str, found: impl Iterator<Item = (String, bool)>) {
    let mut effects = BTreeMap::<String, bool>::new();
    found.for_each(|(code, may_be_done)| *effects.entry(code).or_default() |= may_be_done);
    let manual = include_str!("../../docs/errors.md");
    let (_, table) = manual
        .split_once(&format!("| {column} | meaning | effect |"))
        .unwrap();
    for row in table
        .lines()
        .skip(2)
        .take_while(|line| line.starts_with('|'))
    {
        let cells: Vec<&str> = row.split('|').map(str::trim).collect();
        let codes = cells[1]
            .split([' ', ','])
            .map(|code| code.replace(['`', '_'], ""));
        let known: Vec<bool> = codes.filter_map(|code| effects.remove(&code)).collect();
        let effect = if known.contains(&true) {
            "**unknown**"
        } else {
            "none"
        };
        assert!(!known.is_empty() && cells[3] == effect, "{row}: {known:?}");
    }
    assert!(effects.is_empty(), "the manual lacks {effects:?}");
}

#[test]
fn the_manual_tells_the_effect_of_every_grpc_code() {
    let statuses = errors().into_iter().map(|(error, may_be_done)| {
        let status = errors::of_request(error);
        assert_eq!(is_not_done(&status), !may_be_done, "{status}");
        status
    });
    let invalid = [
        InvalidRequest::Unsupported(""),
        InvalidRequest::TooManyKeys,
        InvalidRequest::ReusedIdentity,
    ];
    let code = |status: Status| {
        (
            format!("{:?}", status.code()).to_uppercase(),
            !is_not_done(&status),
        )
    };
    check(
        "gRPC",
        statuses
            .chain(invalid.map(errors::of_invalid_request))
            .map(code),
    );
}

#[test]
fn the_manual_tells_the_effect_of_every_http_status() {
    let status = |error| {
        HttpError::from(error)
            .into_response()
            .status()
            .as_u16()
            .to_string()
    };
    let found = errors().into_iter();
    check(
        "HTTP",
        found.map(|(error, may_be_done)| (status(error), may_be_done)),
    );
}

#[test]
fn a_message_that_begins_as_one_of_etcd_is_that_one_and_has_its_code() {
    let rows = include_str!("../../tests/data/etcd-errors.tsv").lines();
    let defined = BTreeMap::from_iter(rows.filter_map(|row| {
        let (code, message) = row.split_once('\t')?;
        Some((message, code))
    }));
    for (error, _) in errors() {
        let status = errors::of_request(error);
        let (message, code) = (status.message(), format!("{:?}", status.code()));
        match defined.get(message) {
            // Programs for release 0.4 take `UNAVAILABLE` for a request to repeat.
            Some(_) if message == "etcdserver: unhealthy cluster" => {}
            Some(expected) => assert_eq!(code, *expected, "{message}"),
            None => assert!(
                !defined.keys().any(|it| message.starts_with(it)),
                "{message}"
            ),
        }
    }
}
