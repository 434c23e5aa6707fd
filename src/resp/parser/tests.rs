//! The parser against fixed input, and against seeded mutations of valid input.

use super::*;
use crate::{env::Clock, rng::Rng};

const BYTES_MAX: usize = 4 << 10;

/// Parses an input that arrives in pieces of these sizes. Returns its commands, and the error after them.
fn parse(mut all: &[u8], mut piece: impl FnMut() -> usize) -> (Vec<Vec<Bytes>>, Option<String>) {
    let (mut parser, mut input, mut commands) =
        (RespParser::default(), BytesMut::new(), Vec::new());
    loop {
        match parser.next(&mut input, BYTES_MAX) {
            Ok(Some(words)) => commands.push(words),
            Ok(None) if all.is_empty() => return (commands, None),
            Ok(None) => {
                assert!(parser.bytes <= BYTES_MAX && input.len() <= INLINE_BYTES_MAX);
                let (next, rest) = all.split_at(piece().min(all.len()));
                input.extend_from_slice(next);
                all = rest;
            }
            Err(error) => return (commands, Some(error)),
        }
    }
}

#[test]
fn arrays_and_inline_commands_are_read_byte_by_byte() {
    let input =
        b"*2\r\n$3\r\nGET\r\n$0\r\n\r\n*0\r\n*-1\r\n\r\nset \"a\\x41\\n\" 'b\\'c'\r\nping\n";
    let expected = [&["GET", ""][..], &["set", "aA\n", "b'c"], &["ping"]];
    let (commands, error) = parse(input, || 1);
    assert_eq!(commands, expected);
    assert_eq!(error, None);
}

#[test]
fn wrong_input_is_refused_before_it_is_buffered() {
    for (input, expected) in [
        ("*x\r\n", "invalid multibulk length"),
        (
            "*9999999\r\n",
            "invalid multibulk length: a command has at most 4096 bytes",
        ),
        ("*1\r\n*1\r\n", "expected '$', got '*'"),
        ("*1\r\n$-1\r\n", "invalid bulk length"),
        ("*1\r\n$9223372036854775807\r\n", "invalid bulk length: "),
        ("*1\r\n$1\r\nab\r\n", "a string is longer"),
        ("get \"a\n", "unbalanced quotes"),
        ("get \"a\"b\n", "unbalanced quotes"),
        (&"a".repeat(INLINE_BYTES_MAX + 1), "too big inline request"),
        (&format!("{}\n", "a ".repeat(200)), "invalid inline length"),
        (&format!("*{}", "1".repeat(40)), "invalid multibulk length"),
    ] {
        let (_, error) = parse(input.as_bytes(), || 7);
        assert!(
            error.as_ref().is_some_and(|it| it.starts_with(expected)),
            "{error:?}"
        );
    }
}

/// Checks that valid input is read back, and that the result for damaged input does not depend on its pieces.
fn check_seed(seed: u64) {
    let rng = &mut Rng::new(seed);
    let text = |rng: &mut Rng| {
        let bytes = (0..rng.below(12)).map(|_| *rng.pick(b"*$-019\r\n \"'\\xa\0\xff"));
        Bytes::from_iter(bytes)
    };
    let command = |rng: &mut Rng| Vec::from_iter((0..=rng.below(4)).map(|_| text(rng)));
    let commands = Vec::from_iter((0..rng.below(4)).map(|_| command(rng)));
    let mut input = Vec::new();
    for words in &commands {
        input.extend(format!("*{}\r\n", words.len()).bytes());
        for word in words {
            input.extend([format!("${}\r\n", word.len()).as_bytes(), word, b"\r\n"].concat());
        }
    }
    assert_eq!(
        parse(&input, || usize::MAX),
        (commands, None),
        "seed {seed}"
    );
    for _ in 0..=rng.below(4) {
        let start = rng.between(0, input.len() as u64) as usize;
        let end = input.len().min(start + rng.below(6) as usize);
        input.splice(start..end, text(rng));
    }
    let whole = parse(&input, || usize::MAX);
    assert!(whole.0.iter().all(|words| !words.is_empty()), "seed {seed}");
    assert_eq!(
        parse(&input, || rng.between(1, 9) as usize),
        whole,
        "seed {seed}"
    );
}

#[test]
#[expect(
    clippy::disallowed_methods,
    reason = "the length of a longer run comes from outside"
)]
fn mutated_input_has_one_result_however_it_arrives() {
    let seconds = std::env::var("FUZZ_SECONDS").map_or(0, |text| text.parse().expect("a number"));
    let clock = Clock::system();
    let seeds = (0..).take_while(|seed| *seed < 20_000 || clock.now_us() / 1_000_000 < seconds);
    println!("{} inputs", seeds.map(check_seed).count());
}
