//! Plans of version 1, which release 0.4 wrote.

use serde_json::Value;

use super::{
    Plan, VERSION, from_json,
    generate::outages::{self, OutageKind},
};

/// Returns the fields of a plan of version 1; `None` for any other text.
fn fields(json: &str) -> Option<Value> {
    let fields: Value = serde_json::from_str(json).ok()?;
    (fields["version"] == 1).then_some(fields)
}

/// Reads a plan of version 1; `None` for any other text. Its outage becomes a fault, and so does the minority that its seed left out.
pub(super) fn convert(json: &str) -> Option<Result<Plan, String>> {
    let mut fields = fields(json)?;
    let outage = fields.as_object_mut()?.remove("outage");
    let read = || {
        let kind = outage
            .map(serde_json::from_value::<Option<OutageKind>>)
            .transpose();
        let kind = kind.map_err(|error| format!("`outage`: {error}"))?;
        let mut plan: Plan = from_json(&format!("{fields:#}"))?;
        plan.version = VERSION;
        plan.check()?;
        outages::add_minority(&mut plan);
        if let Some(kind) = kind.flatten() {
            outages::add(&mut plan, kind);
        }
        Ok(plan)
    };
    Some(read())
}

/// Returns what a saved plan means today and did not when it was written; `None` if it has the present version.
pub fn changed_meaning(json: &str) -> Option<&'static str> {
    fields(json).map(|_| {
        "this plan has version 1. Its `damage`, `wipe`, `replace` and `rollback` now strike even if the cluster cannot do without \
         the node, and end no other fault. Its `outage` and its absent minority are listed as faults: see `cargo sim show`"
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::plan::{FaultKind, Trigger};

    #[test]
    fn an_outage_becomes_a_fault_and_the_reader_is_told() {
        let plan = Plan {
            faults: Vec::new(),
            nodes: 3,
            ..Plan::draw(1)
        };
        assert_eq!(changed_meaning(&plan.to_json()), None);
        let json =
            plan.to_json()
                .replacen(r#""version": 2"#, r#""version": 1, "outage": "link""#, 1);
        assert!(changed_meaning(&json).is_some());
        let read = Plan::parse(&json).unwrap();
        let [outage] = read.faults_at(&Trigger::Settled)[..] else {
            panic!("{:?}", read.faults)
        };
        assert!(matches!(
            read.faults[outage].what,
            FaultKind::Partition { .. }
        ));
        assert_eq!(Plan::parse(&read.to_json()), Ok(read));
        let error = Plan::parse(&json.replace(r#""link","#, r#""lynx","#)).unwrap_err();
        assert!(error.starts_with("`outage`: unknown variant"), "{error}");
    }
}
