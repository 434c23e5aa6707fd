//! Plans of version 1, which release 0.4 wrote.

use serde_json::Value;

use super::{
    FaultKind, Plan, Trigger, Until, VERSION, from_json,
    generate::outages::{self, OutageKind},
};

/// Returns the fields of a plan of version 1; `None` for any other text.
fn fields(json: &str) -> Option<Value> {
    let fields: Value = serde_json::from_str(json).ok()?;
    (fields["version"] == 1).then_some(fields)
}

/// Reads a plan of version 1; `None` for any other text. Its outage and its finale become faults, and so does the minority that its
/// seed left out.
pub(super) fn convert(json: &str) -> Option<Result<Plan, String>> {
    let mut fields = fields(json)?;
    let outage = fields.as_object_mut()?.remove("outage");
    let finale = fields.as_object_mut()?.remove("finale");
    let read = || {
        let kind = outage
            .map(serde_json::from_value::<Option<OutageKind>>)
            .transpose();
        let kind = kind.map_err(|error| format!("`outage`: {error}"))?;
        let finale = serde_json::from_value::<Option<FaultKind>>(finale.unwrap_or_default());
        let finale = finale.map_err(|error| format!("`finale`: {error}"))?;
        let mut plan: Plan = from_json(&format!("{fields:#}"))?;
        plan.version = VERSION;
        plan.check()?;
        outages::add_minority(&mut plan);
        if let Some(kind) = kind.flatten() {
            outages::add(&mut plan, kind);
        }
        if let Some(what) = finale {
            plan.add_fault(Trigger::Audited, what, Until::Never);
        }
        Ok(plan)
    };
    Some(read())
}

/// Returns what a saved plan means today and did not when it was written; `None` if it has the present version.
pub fn changed_meaning(json: &str) -> Option<&'static str> {
    fields(json).map(|_| {
        "this plan has version 1. Its `damage`, `wipe`, `replace` and `rollback` now strike even if the cluster cannot do without \
         the node, and end no other fault. Its `outage`, its `finale` and its absent minority are listed as faults: see `cargo sim show`"
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outage_and_a_finale_become_faults_and_the_reader_is_told() {
        let plan = Plan {
            faults: Vec::new(),
            nodes: 3,
            shards: 1,
            deployment: Default::default(),
            ..Plan::draw(1)
        };
        assert_eq!(changed_meaning(&plan.to_json()), None);
        let former = r#""version": 1, "outage": "link", "finale": {"kind": "divergence"}"#;
        let json = plan.to_json().replacen(r#""version": 2"#, former, 1);
        assert!(changed_meaning(&json).is_some());
        let read = Plan::parse(&json).unwrap();
        let [outage] = read.faults_at(&Trigger::Settled)[..] else {
            panic!("{:?}", read.faults)
        };
        assert!(matches!(
            read.faults[outage].what,
            FaultKind::Partition { .. }
        ));
        let finale = read.faults.last().unwrap();
        assert_eq!(finale.when, Trigger::Audited);
        assert_eq!(finale.what, FaultKind::Divergence);
        assert_eq!(Plan::parse(&read.to_json()), Ok(read));
        let error = Plan::parse(&json.replace(r#""link","#, r#""lynx","#)).unwrap_err();
        assert!(error.starts_with("`outage`: unknown variant"), "{error}");
    }
}
