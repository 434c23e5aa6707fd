//! Marks of unrecorded writes, and fields that are not read.

use crate::{assert_code, judge};

fn operation(call: &str, key: &str, value: &str) -> String {
    let event = |kind| {
        format!(
            r#"{{"process":1,"kind":"{kind}","call":"{call}","key":"{key}","value":"{value}"}}"#
        )
    };
    format!("{}\n{}\n", event("invoke"), event("ok"))
}

#[test]
fn a_key_is_judged_until_its_first_mark() {
    let put = operation("put", "k", "1");
    let stale = operation("get", "k", "2");
    for (keys, code) in [
        (r#","key":"k""#, 3),
        (r#","key":"j","range_end":"l""#, 3),
        (r#","key":"j","range_end":"\u0000""#, 3),
        ("", 3),
        (r#","key":"j""#, 1),
        (r#","key":"j","range_end":"k""#, 1),
        (r#","key":"z","range_end":"a""#, 1),
    ] {
        let mark = format!("{{\"kind\":\"unrecorded\"{keys}}}\n");
        assert_code(code, &format!("{put}{mark}{stale}"), "");
        assert_code(1, &format!("{put}{stale}{mark}"), "");
    }
    let mark = "{\"kind\":\"unrecorded\"}\n";
    let answer = judge(&format!("{put}{mark}{stale}"), "").unwrap();
    assert!(
        answer
            .text
            .contains("leaves out 1 later operation on 1 key")
    );
    assert_eq!(answer.json["verdict"], "undecided");
    assert_code(3, &format!("{put}{mark}"), "");
    let page = tempfile::NamedTempFile::new().unwrap();
    let flags = format!("--html {}", page.path().display());
    assert_code(3, &format!("{mark}{put}"), &flags);
}

#[test]
fn a_write_in_progress_at_a_mark_explains_earlier_reads() {
    let put = operation("put", "k", "1").replace("\"process\":1", "\"process\":2");
    let (invoked, answered) = put.split_once('\n').unwrap();
    let get = operation("get", "k", "1");
    let history = format!("{invoked}\n{get}{{\"kind\":\"unrecorded\"}}\n{answered}");
    assert_code(3, &history, "");
}

#[test]
fn the_verdict_names_the_fields_that_were_not_read() {
    let json = operation("put", "k", "1").replace("\"kind\":\"ok\"", "\"kind\":\"ok\",\"db\":2");
    let csv = "process,kind,call,key,value,db\n1,invoke,put,k,1,2\n1,ok,put,k,,\n";
    for text in [&json[..], csv] {
        let answer = judge(text, "").unwrap();
        assert!(answer.reading().ends_with("fields not read: \"db\""));
    }
}
