//! The libraries of scripts: their members, their limits, and their agreement with a real Redis.

use std::{
    collections::BTreeSet,
    time::{Duration, Instant},
};

use super::{
    client::{Redis, eventually},
    differential::start_redis,
    start,
};

/// The setting with which only the instructions and the memory limit a script.
const PATIENT: &str = "--resp-timeout-ms=1m";

/// All that a script can reach: the globals, and the members of each library.
const ALLOWED: [(&str, &str); 10] = [
    (
        "",
        "ARGV KEYS _G _VERSION assert bit cjson cmsgpack error gcinfo getmetatable ipairs math next os pairs pcall rawequal rawget \
          rawset redis select server setmetatable string table tonumber tostring type unpack xpcall",
    ),
    (
        "bit.",
        "arshift band bnot bor bswap bxor lshift rol ror rshift tobit tohex",
    ),
    ("cjson.", "decode encode null"),
    ("cmsgpack.", "pack unpack unpack_limit unpack_one"),
    (
        "math.",
        "abs acos asin atan atan2 ceil cos cosh deg exp floor fmod frexp huge ldexp log log10 max min mod modf pi pow rad random \
               randomseed sin sinh sqrt tan tanh",
    ),
    ("os.", "clock"),
    (
        "redis.",
        "LOG_DEBUG LOG_NOTICE LOG_VERBOSE LOG_WARNING REDIS_VERSION REDIS_VERSION_NUM REPL_ALL call error_reply log pcall \
                replicate_commands set_repl setresp sha1hex status_reply",
    ),
    (
        "string.",
        "byte char find format gmatch gsub len lower match rep reverse sub upper",
    ),
    ("table.", "concat getn insert maxn remove sort"),
    ("metatable of strings.", "__index"),
];

/// The names of Lua's own libraries that are not allowed.
const FORBIDDEN: &str = "collectgarbage coroutine debug dofile dump execute foreach foreachi getfenv gfind io load loadfile loadstring \
                         module newproxy package print require setfenv setn";

/// Lists the paths of all values. A sealed table does not show its keys, so each name in `ARGV` is tried too.
const WALK: &str = "
    local paths = {}
    local seen = {[_G] = true}
    local function walk(object, prefix)
      local names = {unpack(ARGV)}
      for name in pairs(object) do names[#names + 1] = name end
      for _, name in ipairs(names) do
        local ok, value = pcall(function() return object[name] end)
        if ok and value ~= nil then
          paths[#paths + 1] = prefix .. name
          if type(value) == 'table' and not seen[value] and value ~= ARGV then
            seen[value] = true
            walk(value, prefix .. name .. '.')
            walk(getmetatable(value) or {}, 'metatable of ' .. name .. '.')
          end
        end
      end
    end
    for _, name in ipairs(ARGV) do assert(('')[name] == string[name], name) end
    walk(_G, '')
    walk(getmetatable(_G), 'metatable of _G.')
    walk(getmetatable(''), 'metatable of strings.')
    return paths";

/// Runs a script after a write. It must end at a limit whose message has a text, without effect.
#[track_caller]
fn expect_limit(redis: &mut Redis, body: &str, limit: &str) {
    let reply = redis.call(&format!("EVAL|redis.call('set', KEYS[1], 1) {body}|1|a"));
    assert!(
        reply.contains(limit) && reply.contains("no effect"),
        "{body}: {reply:.200}"
    );
    redis.expect("EXISTS|a", ":0");
}

#[test]
fn a_script_reaches_only_the_allowed_names() {
    let (_cluster, mut redis) = start("resp-allowed", 1, &[PATIENT]);
    let sources = [
        FORBIDDEN,
        include_str!("../../../src/resp/script/sandbox.lua"),
        include_str!("../../../src/resp/script/libraries.rs"),
        include_str!("../../../src/resp/script/libraries/bits.rs"),
        include_str!("../../../src/resp/script/libraries/msgpack.rs"),
        include_str!("../../../src/resp/script/libraries/base.lua"),
        include_str!("../../../src/resp/script/libraries/redis.lua"),
    ];
    let words = sources
        .iter()
        .flat_map(|text| text.split(|it: char| !it.is_ascii_alphanumeric() && it != '_'));
    let names = Vec::from_iter(BTreeSet::from_iter(words)).join("|");
    let reply = redis.call(&format!("EVAL|{WALK}|0|{names}"));
    let found = reply.split('\t').filter_map(|item| item.strip_prefix('$'));
    let found = BTreeSet::from_iter(found.map(str::to_owned));
    let allowed = ALLOWED
        .iter()
        .flat_map(|(prefix, names)| names.split(' ').map(move |name| format!("{prefix}{name}")));
    assert_eq!(found, allowed.collect(), "{reply:.200}");
}

#[test]
fn the_libraries_answer_like_those_of_redis() {
    let (cluster, mut ours) = start("resp-libraries", 1, &[PATIENT]);
    let Some((_server, mut theirs)) = start_redis(&cluster) else {
        return;
    };
    for (name, script) in [
        ("bit", include_str!("scripts/bit.lua")),
        ("cjson", include_str!("scripts/cjson.lua")),
        ("cmsgpack", include_str!("scripts/cmsgpack.lua")),
        ("string", include_str!("scripts/string.lua")),
        ("table", include_str!("scripts/table.lua")),
    ] {
        let command = format!("EVAL|{}{script}|0", include_str!("scripts/prelude.lua"));
        let expected = theirs.call(&command);
        assert!(expected.starts_with('*'), "{name}: {expected}");
        let found = ours.call(&command);
        for (line, (found, expected)) in found.split('\t').zip(expected.split('\t')).enumerate() {
            assert_eq!(found, expected, "line {line} of the result of {name}.lua");
        }
    }
}

#[test]
fn an_error_of_a_library_names_the_line_of_the_script() {
    let (_cluster, mut redis) = start("resp-error-lines", 1, &[]);
    for (call, message) in [
        (
            "table.insert(nil, 1)",
            "bad argument #1 to 'insert' (table expected, got nil)",
        ),
        (
            "string.format('%d', {})",
            "bad argument #2 to 'format' (number expected, got table)",
        ),
        (
            "return cjson.encode {[11] = 1}",
            "Cannot serialise table: excessively sparse array",
        ),
        (
            "string.gsub('a', '[', '')",
            "malformed pattern (missing ']')",
        ),
        ("rawset(_G, 'a', 1)", "Attempt to modify a readonly table"),
        (
            "print()",
            "Script attempted to access nonexistent global variable 'print'",
        ),
    ] {
        redis.expect(
            &format!("EVAL|\n{call}|0"),
            &format!("-ERR user_script:2: {message}"),
        );
    }
}

#[test]
fn the_work_of_a_library_counts_as_instructions() {
    let (_cluster, mut redis) = start("resp-charges", 1, &[PATIENT]);
    let long = "local s = ('0'):rep(2 ^ 20)";
    let many = format!("{long} local t = {{}} for i = 1, 5000 do t[i] = s end");
    let sparse = String::from_iter((0..27).map(|power| format!("[5 * 2 ^ {power}] = 1, ")));
    let shared = "local t = {} for i = 1, 15 do t = {t, t, t, t, t, t} end";
    let mut bodies = vec![
        "table.insert({}, -2 ^ 30, 1)".to_owned(),
        "table.insert({}, -2147483000, 1)".to_owned(),
        "local t = {} for i = 1, 2 ^ 17 do t[i] = 1 end table.insert(t, -1e6, 1)".to_owned(),
        "local t = {} for i = 1, 1e5 do table.insert(t, 1, i) end".to_owned(),
        "string.rep('', 2 ^ 31 - 1)".to_owned(),
        format!("table.remove({{1, 1, 1, 1, {sparse}}}, 1)"),
        format!("{many} math.max(unpack(t))"),
        format!("{many} math.min(unpack(t))"),
        format!("{many} string.char(unpack(t))"),
        format!("{many} string.format(('%d'):rep(#t), unpack(t))"),
        format!("{many} bit.bor(unpack(t))"),
        format!("{long} s:gsub('(1?)', ('%1'):rep(1000))"),
        format!("{shared} for i = 1, 1e4 do cmsgpack.pack(t[1][1][1][1][1][1][1][1][1][1]) end"),
    ];
    // Without a charge, so few calls would be within the limit.
    for call in [
        "s:upper()",
        "s:lower()",
        "s:reverse()",
        "s:sub(2)",
        "s:rep(1)",
        "tonumber(s)",
        "pcall(error, s)",
        "cjson.decode(s)",
    ] {
        bodies.push(format!("{long} for i = 1, 5000 do {call} end"));
    }
    for call in [
        "unpack(t)",
        "s:byte(1, #t)",
        "table.maxn(t)",
        "table.concat(t)",
        "cjson.encode(t)",
    ] {
        bodies.push(format!(
            "{long} local t = {{}} for i = 1, 5000 do t[i] = '' end for i = 1, 2e4 do {call} end"
        ));
    }
    // This call fails after its charge, so nine tenths of the instructions take no time.
    let spend = "pcall(string.rep, nil, 3.6e8)";
    redis.expect(&format!("EVAL|{spend} {many} return 1|0"), ":1");
    for body in bodies {
        expect_limit(&mut redis, &format!("{spend} {body}"), "instructions");
    }
    redis.expect("EVAL|return #string.rep('a', 1e9 - 2 ^ 32)|0", ":0");
    redis.expect("EVAL|table.insert({}, 2 ^ 32 - 2e9, 1)|0", "-ERR");
}

#[test]
fn slow_instructions_end_at_the_deadline() {
    let (_cluster, mut redis) = start("resp-slow-instructions", 1, &["--resp-timeout-ms=1s"]);
    let long = "local s = '\\0' for i = 1, 23 do s = s .. s end";
    let emptied = "local t = {} for i = 1, 2 ^ 19 do t[i] = 1 end for i = 1, #t do t[i] = nil end";
    for body in [
        format!("{long} while true do if s < s then end end"),
        format!("{long} while true do local _ = s .. 'a' end"),
        format!("{emptied} while true do next(t) end"),
        format!("{emptied} local all = {{}} for i = 1, 1e5 do all[i] = t end cjson.encode(all)"),
        format!("{long} xpcall(error, function() while true do if s < s then end end end)"),
    ] {
        let reply = redis.call(&format!("EVAL|{body}|0"));
        assert!(reply.starts_with('-'), "{body}: {reply:.200}");
        // A script that ran on would keep its thread, and later ones would find none.
        assert_eq!(redis.number("EVAL|return 1|0"), 1);
    }
}

#[test]
fn keys_that_were_chosen_to_collide_take_no_longer_than_others() {
    let (_cluster, mut redis) = start("resp-colliding-keys", 1, &[PATIENT]);
    // Lua's own hash is the sum of a number's halves, modulo the slots less one. With it, these numbers share few slots.
    let at_every_size = "2 ^ 52 + i * (2 ^ 32 - 1)";
    let at_the_last_size =
        "2 ^ 52 + (i % 8192) * (2 ^ 19 - 1) + (i - i % 8192) / 8192 * (2 ^ 32 - 1)";
    for key in [at_every_size, at_the_last_size, "'key' .. i"] {
        let fill = format!("local t = {{[true] = 1}} for i = 1, 2 ^ 18 do t[{key}] = 1 end");
        let count = "local found = 0 for key in pairs(t) do found = found + t[key] end";
        let found = redis.number(&format!("EVAL|{fill} {count} return found|0"));
        assert_eq!(found, (1 << 18) + 1, "{key}");
    }
}

#[test]
fn a_script_that_runs_again_meets_the_keys_of_a_large_table_in_the_same_order() {
    let (_cluster, mut redis) = start("resp-table-order", 1, &[PATIENT]);
    for key in ["'key' .. i", "i + 0.5"] {
        let fill = format!("local t = {{}} for i = 1, 5000 do t[{key}] = 1 end");
        // The key is not declared, so the first run only asks for it.
        let script = format!("EVAL|{fill} return redis.call('incr', (next(t)))|0");
        assert_eq!([redis.number(&script), redis.number(&script)], [1, 2]);
    }
}

#[test]
fn arguments_that_were_chosen_to_collide_end_at_the_deadline() {
    let (_cluster, mut redis) = start("resp-colliding-words", 1, &["--resp-timeout-ms=1s"]);
    // Lua's hash of 32 bytes skips every other one.
    let word = |number: u32| {
        let digits = format!("{number:016}");
        String::from_iter(digits.chars().flat_map(|digit| [digit, 'a']))
    };
    let words = Vec::from_iter((0..120_000).map(word)).join("|");
    let reply = redis.call(&format!("EVAL|return #ARGV|0|{words}"));
    assert!(reply.starts_with("-TRYAGAIN"), "{reply:.200}");
    // Without a check of the deadline it would go on for many seconds.
    let began = Instant::now();
    eventually(|| Some(redis.call("INFO|clients")).filter(|it| it.contains("slow_scripts:0")));
    assert!(began.elapsed() < Duration::from_secs(5));
}

#[test]
fn the_end_of_the_memory_cannot_be_caught() {
    let (_cluster, mut redis) = start("resp-script-memory", 1, &[PATIENT]);
    let values = "local s = ('a'):rep(2 ^ 20) local t = {} for i = 1, 100 do t[i] = s end";
    for work in [
        "while true do s = s .. s end",
        "s:rep(100)",
        "s:gsub('.', s)",
        "s:gsub('.', {a = s})",
        "table.concat(t)",
        "cjson.encode(t)",
        "cmsgpack.pack(t)",
        "cjson.decode('[' .. ('[],'):rep(2e6) .. '0]')",
        "cmsgpack.unpack('\\221\\0\\255\\0\\0' .. ('\\144'):rep(2e6))",
        "local function deeper(...) return deeper(unpack(t, 1, 7000)) + select('#', ...) end deeper()",
        "local function deeper(...) return deeper(s:byte(1, 7000)) + select('#', ...) end deeper()",
    ] {
        for catch in [
            "pcall(work)",
            "xpcall(work, type)",
            "pcall(pcall, string.gsub, 'a', '.', work)",
            "work()",
        ] {
            let body = format!("{values} local function work() {work} end {catch}");
            expect_limit(&mut redis, &body, "memory");
        }
    }
}

#[test]
fn caught_errors_take_bounded_memory() {
    let (cluster, mut redis) = start("resp-caught-errors", 1, &[PATIENT]);
    let name = "f".repeat(100_000);
    let script = format!(
        "local function {name}(depth) if depth == 0 then while true do pcall(cjson.decode, '') end end {name}(depth - 1) end {name}(20)"
    );
    assert!(
        redis
            .call(&format!("EVAL|{script}|0"))
            .contains("instructions")
    );
    cluster.assert_peak_below(0, 256);
}

#[test]
fn deep_nesting_fits_the_stack() {
    let (_cluster, mut redis) = start("resp-nesting", 1, &[PATIENT]);
    let work = r#"
        local function work()
          cjson.encode(cjson.decode(('{"a":'):rep(1000) .. 1 .. ('}'):rep(1000)))
          cjson.encode(cmsgpack.unpack(('\145'):rep(1000) .. '\1'))
          string.find(('a'):rep(256), ('a?'):rep(256))
        end"#;
    for deeper in [
        "string.gsub('a', '.', deeper)",
        "table.sort({1, 2}, deeper)",
        "pcall(deeper)",
    ] {
        let script = format!(
            "{work} local depth = 0
             local function deeper() depth = depth + 1 if depth > 190 then return work() end {deeper} end
             deeper() return 1"
        );
        redis.expect(&format!("EVAL|{script}|0"), ":1");
    }
    for (call, message) in [
        (
            "cmsgpack.unpack(('\\145'):rep(1e6))",
            "more than 1000 levels",
        ),
        ("string.find('', ('a?'):rep(1e5))", "pattern too complex"),
    ] {
        assert!(redis.call(&format!("EVAL|{call}|0")).contains(message));
    }
}

#[test]
fn many_results_pass_a_protected_call() {
    let (_cluster, mut redis) = start("resp-many-results", 1, &[]);
    redis.expect("EVAL|return unpack({7}, 1, 100)|0", ":7");
    redis.expect(
        "EVAL|return select('#', pcall(unpack, {}, 1, 100))|0",
        ":101",
    );
}

#[test]
fn stored_binary_values_of_message_pack_are_read() {
    let (_cluster, mut redis) = start("resp-msgpack-binary", 1, &[]);
    redis.expect("EVAL|return cmsgpack.unpack('\\196\\1\\255')|0", "$\\xff");
}

#[test]
fn a_script_leaves_nothing_to_the_next_one_of_its_batch() {
    let (_cluster, mut redis) = start("resp-shared-interpreter", 1, &[]);
    let script = "local found = 0 \
        for _, shared in ipairs({string, math, table, getmetatable(''), KEYS, ARGV}) do \
            found = found + (shared.mark or 0) shared.mark = 1 \
        end \
        local length = ('abc'):len() \
        string.len = nil getmetatable('').__metatable = 'hidden' \
        return found * 100 + length + cjson.decode(ARGV[1])";
    redis.expect("MULTI", "+OK");
    for command in [
        format!("EVAL|{script}|0|10"),
        format!("EVAL|{script}|0|20"),
        "EVAL|return #ARGV|0".to_owned(),
        format!("EVAL|{script}|0|30"),
    ] {
        redis.expect(&command, "+QUEUED");
    }
    assert_eq!(redis.call("EXEC"), "*\t:13\t:23\t:0\t:33\t;");
}
