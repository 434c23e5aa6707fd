//! Events as CSV.

use crate::{assert_code, assert_refused};

#[test]
fn the_header_names_the_columns() {
    let jepsen = "Type,process,f,value,note\ninvoke,0,write,\"[1, 4]\",\"a \"\"b\"\",\nc\"\nok,0,write,[1 4],\n\
        :invoke,ann,:read,[1 nil],\nok,ann,read,[1 READ],\n";
    let own = "process;op;kind;call;key;value;expected;new;succeeded\n0;7;invoke;cas;k;;;4;\n0;7;ok;cas;;;;;true\n\
        1;8;invoke;get;k;;;;\n1;8;ok;get;;READ;;;\n";
    let counter = "process\ttype\tf\tvalue\n0\tinvoke\tadd\t4\n0\tok\tadd\t4\n0\tinvoke\tread\t\n0\tok\tread\tREAD\n";
    for text in [jepsen, own, counter] {
        for end in ["\n", "\r\n", "\r"] {
            let text = text.replace('\n', end);
            assert_code(0, &text.replace("READ", "4"), "");
            assert_code(1, &text.replace("READ", "5"), "");
        }
    }
}

#[test]
fn a_damaged_row_is_refused() {
    let header = "process,type,f,value\n";
    assert_refused(
        "line 2, column 1: 5 cells",
        &format!("{header}0,invoke,cas,[1,2]\n"),
        "",
    );
    assert_refused(
        "never closed",
        &format!("{header}0,invoke,write,\"a\n0,ok,write,a\n"),
        "",
    );
    assert_refused("column `type`", &format!("{header}0,start,write,1\n"), "");
}

#[test]
fn text_after_a_closing_quote_is_refused_with_its_line() {
    for cell in ["\"a\"b", "\"a\"b\"", "\"a\" \"b\""] {
        let rows = format!("process,type,f,value\n\n \n0,invoke,write,{cell}\n");
        assert_refused("line 4, column 1: a cell continues", &rows, "");
    }
}

#[test]
fn spaces_belong_to_a_cell_only_within_its_quotes() {
    let rows = "process, type, f, value\n0, invoke, write, \"a, b\" \n0, ok, write,\"a, b\"\n\
        0, invoke, read,\n0, ok, read, ";
    assert_code(0, &format!("{rows}\"a, b\""), "");
    assert_code(1, &format!("{rows}\"a, b \""), "");
}

#[test]
fn whole_numbers_may_have_a_point_or_an_exponent() {
    let rows = "process,type,f,value,time\n1.0,invoke,write,4,1E+03\n1,ok,write,4,2000.0\n";
    assert_code(0, rows, "");
    assert_refused("whole number", &rows.replace("1.0", "1.5"), "");
}

#[test]
fn cells_that_are_spelt_differently_are_different() {
    for (written, other) in [("1.10", "1.1"), ("1e3", "1000"), ("0x1", "1"), ("-0", "0")] {
        let header = "process,kind,call,key,value\n";
        let rows = |[key, value]: [&str; 2]| {
            format!(
                "{header}1,invoke,put,{written},{written}\n1,ok,put,,\n1,invoke,get,{key},\n1,ok,get,,{value}\n"
            )
        };
        assert_code(0, &rows([written, written]), "");
        assert_code(1, &rows([written, other]), "");
        assert_code(0, &rows([other, ""]), "");
    }
    let header = "process,type,f,value\n";
    let set = "0,invoke,add,1.10\n0,ok,add,1.10\n0,invoke,read,\n0,ok,read,[1.10]\n";
    assert_code(0, &format!("{header}{set}"), "");
    let counter = "0,invoke,add,4.0\n0,ok,add,4.0\n0,invoke,read,\n0,ok,read,4\n";
    assert_code(0, &format!("{header}{counter}"), "");
}
