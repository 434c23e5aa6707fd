//! Files as other tools write them.

use crate::{assert_code, assert_refused, judge, script};

/// Asserts that a file in which `READ` stands for the answer to a read is right with 4 only, with any line ends.
#[track_caller]
fn assert_read_of_four(text: &str) {
    for end in ["\n", "\r\n", "\r"] {
        let text = text.replace('\n', end);
        assert_code(0, &text.replace("READ", "4"), "");
        assert_code(1, &text.replace("READ", "5"), "");
    }
}

const COLUMNS: &str = "2\t:invoke\t:write\t4\n2\t:info\t:write\t4\tindeterminate: can't \"connect\n\
    :nemesis\t:info\t:kill\t#<Thing [>\n3   :invoke  :read  nil\n3   :ok  :read  READ\n";

#[test]
fn columns_are_read_alone_and_in_logs() {
    assert_read_of_four(COLUMNS);
    for logger in [
        "INFO [jepsen worker 2] jepsen.print: ",
        "INFO  jepsen.util - ",
    ] {
        let lines = COLUMNS.lines().map(|line| format!("{logger}{line}\n"));
        assert_read_of_four(&format!(
            "INFO jepsen.core: Running\n{}",
            lines.collect::<String>()
        ));
    }
}

#[test]
fn a_damaged_line_of_columns_is_refused() {
    assert_refused("line 5", &COLUMNS.replace("READ", "[4"), "");
    assert_refused("line 5", &COLUMNS.replace(":ok", ":okay"), "");
}

#[test]
fn objects_of_clojure_are_read() {
    let error = r#":exception {:at [a.b$c invoke "c.clj" -1] :in #object[a.B 0x2e "b"] :as #"\d\"" :for ##Inf :by #'a/b}"#;
    let text = script("write 4 -> ?; read nil -> READ")
        .replace(":type :info", &format!(":type :info {error}"));
    assert_read_of_four(&text.replace("{:process", "#jepsen.history.Op{:time -1 :process"));
}

#[test]
fn transactions_need_no_function() {
    let text = script("txn [[:w x 4]]; txn [[:r x nil]] -> [[:r x READ]]");
    for function in ["", ":f nil", ":f :read"] {
        assert_read_of_four(&text.replace(":f :txn", function));
    }
}

#[test]
fn only_the_last_event_may_be_incomplete() {
    let good = script("write 4; read nil -> 4");
    for open in ["\"a}", "[[1}", "[[1"] {
        let text = format!("[{good}{{:process :nemesis :type :info :value {open}\n{good}]");
        assert_refused("line 5", &text, "");
    }
    let cut = script("add 4") + "{:process 1 :type :inv";
    assert!(judge(&cut, "").unwrap().text.contains("incomplete"));
}

#[test]
fn events_without_a_process_are_those_of_one_client() {
    let history = |read| {
        script(&format!("txn [[:append x 1]]; txn [[:r x {read}]]"))
            .replace(":process 0", "")
            .replace(":process 1", "")
    };
    assert_code(0, &history("[1]"), "");
    assert_code(1, &history("[]"), "");
}

#[test]
fn reads_of_maps_alone_reveal_no_system() {
    let history = script("read nil -> {0 10, 1 10}");
    assert_refused("--model", &history, "");
    assert_code(0, &history, "--model bank");
}
