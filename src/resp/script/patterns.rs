//! The search for a pattern of Lua.
//!
//! The interpreter's own search backtracks within one instruction, for a time that is exponential in the length of the pattern. This one
//! has the same results and messages, and charges its steps while it runs.

use std::ops::Range;

use super::libraries::refusal;
use crate::env::rare;

/// The number of steps that count as an instruction, and the most steps between two charges.
const INSTRUCTION_STEPS: usize = 2;
const UNCHARGED_STEPS_MAX: usize = 4096;

/// The most captures of a pattern, as in the interpreter.
const CAPTURES_MAX: usize = 32;

/// The most captures and repetitions that a search may have to return to. Each takes frames of the thread's stack.
const DEPTH_MAX: usize = 256;

/// The end of a match; `None` if there is none. Errors: the pattern is malformed, or the script is beyond a limit.
type MatchEnd = mlua::Result<Option<usize>>;

/// A capture of a match.
pub(super) enum PatternCapture<'a> {
    /// The bytes between its parentheses.
    Text(&'a [u8]),
    /// The place of `()`, which counts from 1.
    Place(usize),
}

/// A capture during a search, with its offsets.
#[derive(Clone, Copy)]
enum CaptureState {
    Open(usize),
    Closed(usize, usize),
    Place(usize),
}

/// The search for one pattern in one text.
pub(super) struct PatternSearch<'a> {
    /// The text.
    pub text: &'a [u8],
    /// True if a match must begin where the search does.
    pub is_anchored: bool,
    /// All bytes of the pattern.
    bytes: &'a [u8],
    /// The pattern after its anchor. The interpreter reads it up to its first zero.
    pattern: &'a [u8],
    captures: Vec<CaptureState>,
    depth: usize,
    uncharged_steps: usize,
    /// The function that charges instructions.
    charge: &'a dyn Fn(u64) -> mlua::Result<()>,
}

/// Returns the length of the pattern's first item, which matches one byte.
fn item_length(pattern: &[u8]) -> mlua::Result<usize> {
    let mut place = match pattern {
        [b'%'] => return Err(refusal("malformed pattern (ends with '%')")),
        [b'%', ..] => return Ok(2),
        [b'[', b'^', ..] => 2,
        [b'[', ..] => 1,
        _ => return Ok(1),
    };
    while let Some(byte) = pattern.get(place) {
        place += 1 + usize::from(*byte == b'%');
        if pattern.get(place) == Some(&b']') {
            return Ok(place + 1);
        }
    }
    Err(refusal("malformed pattern (missing ']')"))
}

fn is_in_class(class: u8, byte: u8) -> bool {
    let is_in = match class.to_ascii_lowercase() {
        b'a' => byte.is_ascii_alphabetic(),
        b'c' => byte.is_ascii_control(),
        b'd' => byte.is_ascii_digit(),
        b'l' => byte.is_ascii_lowercase(),
        b'p' => byte.is_ascii_punctuation(),
        b's' => matches!(byte, b'\t'..=b'\r' | b' '),
        b'u' => byte.is_ascii_uppercase(),
        b'w' => byte.is_ascii_alphanumeric(),
        b'x' => byte.is_ascii_hexdigit(),
        b'z' => byte == 0,
        _ => return class == byte,
    };
    is_in == class.is_ascii_lowercase()
}

fn is_in_set(mut set: &[u8], byte: u8) -> bool {
    loop {
        set = match set {
            [] => return false,
            [b'%', class, ..] if is_in_class(*class, byte) => return true,
            [b'%', _, rest @ ..] => rest,
            [low, b'-', high, ..] if (*low..=*high).contains(&byte) => return true,
            [_, b'-', _, rest @ ..] => rest,
            [literal, ..] if *literal == byte => return true,
            [_, rest @ ..] => rest,
        };
    }
}

fn is_item(item: &[u8], byte: u8) -> bool {
    match item {
        [b'.'] => true,
        [b'%', class] => is_in_class(*class, byte),
        [b'[', b'^', set @ .., b']'] => !is_in_set(set, byte),
        [b'[', set @ .., b']'] => is_in_set(set, byte),
        literal => literal == [byte],
    }
}

impl<'a> PatternSearch<'a> {
    /// Prepares a search. Without `has_anchors`, a `^` at the start of the pattern is an ordinary byte.
    pub fn new(
        text: &'a [u8],
        bytes: &'a [u8],
        has_anchors: bool,
        charge: &'a dyn Fn(u64) -> mlua::Result<()>,
    ) -> Self {
        let pattern = bytes.split(|byte| *byte == 0).next().unwrap_or_default();
        let anchored = pattern.strip_prefix(b"^").filter(|_| has_anchors);
        PatternSearch {
            text,
            is_anchored: anchored.is_some(),
            bytes,
            pattern: anchored.unwrap_or(pattern),
            captures: Vec::new(),
            depth: 0,
            uncharged_steps: 0,
            charge,
        }
    }

    /// Returns true if no byte of the pattern is special.
    pub fn is_literal(&self) -> bool {
        !self.is_anchored && !self.pattern.iter().any(|byte| b"^$*+?.([%-".contains(byte))
    }

    /// Returns the first occurrence of the pattern's bytes from an offset on.
    pub fn find_bytes(&mut self, from: usize) -> mlua::Result<Option<Range<usize>>> {
        self.first(from..self.text.len() + 1, |search, start| {
            let pairs = search.text[start..].iter().zip(search.bytes);
            let equal = pairs.take_while(|(a, b)| a == b).count();
            search.spend(1 + equal)?;
            Ok((equal == search.bytes.len()).then_some(start + equal))
        })
    }

    /// Returns the first match from an offset on.
    pub fn find(&mut self, from: usize) -> mlua::Result<Option<Range<usize>>> {
        let last = if self.is_anchored {
            from.min(self.text.len())
        } else {
            self.text.len()
        };
        self.captures.clear();
        self.first(from..last + 1, |search, start| {
            search.match_at(start, search.pattern)
        })
    }

    /// Returns the number of captures of the last match.
    pub fn capture_count(&self) -> usize {
        self.captures.len()
    }

    /// Returns a capture of the last match. Without captures, the first one is the whole match.
    pub fn capture(&self, index: usize, found: &Range<usize>) -> mlua::Result<PatternCapture<'a>> {
        match self.captures.get(index) {
            Some(&CaptureState::Closed(start, end)) => {
                Ok(PatternCapture::Text(&self.text[start..end]))
            }
            Some(&CaptureState::Place(offset)) => Ok(PatternCapture::Place(offset + 1)),
            Some(CaptureState::Open(_)) => Err(refusal("unfinished capture")),
            None if index == 0 => Ok(PatternCapture::Text(&self.text[found.clone()])),
            None => Err(refusal("invalid capture index")),
        }
    }

    /// Tries each start until one has a match, and charges all steps.
    fn first(
        &mut self,
        starts: Range<usize>,
        attempt: impl Fn(&mut Self, usize) -> MatchEnd,
    ) -> mlua::Result<Option<Range<usize>>> {
        let mut found = None;
        for start in starts {
            if let Some(end) = attempt(self, start)? {
                found = Some(start..end);
                break;
            }
        }
        self.charge_steps()?;
        Ok(found)
    }

    fn spend(&mut self, steps: usize) -> mlua::Result<()> {
        self.uncharged_steps += steps;
        let uncharged_steps_max =
            rare::bound("uncharged steps of a pattern", UNCHARGED_STEPS_MAX, 1);
        if self.uncharged_steps > uncharged_steps_max {
            self.charge_steps()?;
        }
        Ok(())
    }

    fn charge_steps(&mut self) -> mlua::Result<()> {
        let steps = std::mem::take(&mut self.uncharged_steps);
        (self.charge)((steps / INSTRUCTION_STEPS) as u64)
    }

    fn has_item(&mut self, place: usize, item: &[u8]) -> mlua::Result<bool> {
        self.spend(item.len())?;
        Ok((self.text.get(place)).is_some_and(|byte| is_item(item, *byte)))
    }

    /// Matches the rest of a pattern at an offset. Only a match changes the captures.
    fn match_at(&mut self, place: usize, pattern: &[u8]) -> MatchEnd {
        if self.depth > DEPTH_MAX {
            return Err(refusal("pattern too complex"));
        }
        self.depth += 1;
        let end = self.match_items(place, pattern);
        self.depth -= 1;
        end
    }

    fn match_items(&mut self, mut place: usize, mut pattern: &[u8]) -> MatchEnd {
        loop {
            self.spend(1)?;
            let (next, rest) = match pattern {
                [] => return Ok(Some(place)),
                [b'$'] => return Ok((place == self.text.len()).then_some(place)),
                [b'(', b')', rest @ ..] => {
                    return self.open(place, CaptureState::Place(place), rest);
                }
                [b'(', rest @ ..] => return self.open(place, CaptureState::Open(place), rest),
                [b')', rest @ ..] => return self.close(place, rest),
                [b'%', b'b', open, close, rest @ ..] => {
                    (self.balanced(place, *open, *close)?, rest)
                }
                [b'%', b'b', ..] => return Err(refusal("unbalanced pattern")),
                [b'%', b'f', b'[', ..] => {
                    let (set, rest) = pattern[2..].split_at(item_length(&pattern[2..])?);
                    (self.frontier(place, set)?, rest)
                }
                [b'%', b'f', ..] => return Err(refusal("missing '[' after '%f' in pattern")),
                [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.repeated(place, *digit)?, rest),
                _ => match pattern.split_at(item_length(pattern)?) {
                    (item, [b'?', rest @ ..]) => return self.longest(place, item, 0..2, rest),
                    (item, [b'*', rest @ ..]) => {
                        return self.longest(place, item, 0..usize::MAX, rest);
                    }
                    (item, [b'+', rest @ ..]) => {
                        return self.longest(place, item, 1..usize::MAX, rest);
                    }
                    (item, [b'-', rest @ ..]) => return self.shortest(place, item, rest),
                    (item, rest) => (self.has_item(place, item)?.then_some(place + 1), rest),
                },
            };
            let Some(next) = next else {
                return Ok(None);
            };
            place = next;
            pattern = rest;
        }
    }

    /// Matches as many repetitions of an item as the rest of the pattern allows, within a range of counts.
    fn longest(
        &mut self,
        place: usize,
        item: &[u8],
        counts: Range<usize>,
        rest: &[u8],
    ) -> MatchEnd {
        let mut count = 0;
        while count + 1 < counts.end && self.has_item(place + count, item)? {
            count += 1;
        }
        for count in (counts.start..=count).rev() {
            if let end @ Some(_) = self.match_at(place + count, rest)? {
                return Ok(end);
            }
        }
        Ok(None)
    }

    /// Matches as few repetitions of an item as the rest of the pattern allows.
    fn shortest(&mut self, mut place: usize, item: &[u8], rest: &[u8]) -> MatchEnd {
        loop {
            let has_item = self.has_item(place, item)?;
            let end = self.match_at(place, rest)?;
            if end.is_some() || !has_item {
                return Ok(end);
            }
            place += 1;
        }
    }

    fn open(&mut self, place: usize, capture: CaptureState, rest: &[u8]) -> MatchEnd {
        if self.captures.len() == CAPTURES_MAX {
            return Err(refusal("too many captures"));
        }
        self.captures.push(capture);
        let end = self.match_at(place, rest)?;
        if end.is_none() {
            self.captures.pop();
        }
        Ok(end)
    }

    fn close(&mut self, place: usize, rest: &[u8]) -> MatchEnd {
        let mut captures = self.captures.iter().copied().enumerate();
        let last = captures.rfind(|(_, capture)| matches!(capture, CaptureState::Open(_)));
        let Some((index, CaptureState::Open(start))) = last else {
            return Err(refusal("invalid pattern capture"));
        };
        self.captures[index] = CaptureState::Closed(start, place);
        let end = self.match_at(place, rest)?;
        if end.is_none() {
            self.captures[index] = CaptureState::Open(start);
        }
        Ok(end)
    }

    /// Matches between a byte that is not in a set and one that is. Zeros surround the text.
    fn frontier(&mut self, place: usize, set: &[u8]) -> MatchEnd {
        self.spend(2 * set.len())?;
        let has = |place| is_item(set, *self.text.get(place).unwrap_or(&0));
        Ok((!has(place.wrapping_sub(1)) && has(place)).then_some(place))
    }

    fn balanced(&mut self, place: usize, open: u8, close: u8) -> MatchEnd {
        if self.text.get(place) != Some(&open) {
            return Ok(None);
        }
        let mut depth = 1;
        for (later, byte) in self.text.iter().enumerate().skip(place + 1) {
            self.spend(1)?;
            match *byte {
                byte if byte == close && depth == 1 => return Ok(Some(later + 1)),
                byte if byte == close => depth -= 1,
                byte if byte == open => depth += 1,
                _ => {}
            }
        }
        Ok(None)
    }

    /// Matches the text of the capture with this number again.
    fn repeated(&mut self, place: usize, digit: u8) -> MatchEnd {
        let captured = match self.captures.get(usize::from(digit.wrapping_sub(b'1'))) {
            Some(&CaptureState::Closed(start, end)) => &self.text[start..end],
            Some(CaptureState::Place(_)) => return Ok(None),
            Some(CaptureState::Open(_)) | None => return Err(refusal("invalid capture index")),
        };
        self.spend(captured.len() / 8)?;
        Ok((self.text[place..].starts_with(captured)).then_some(place + captured.len()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::rng::Rng;

    #[test]
    fn a_search_has_the_matches_of_the_interpreter() {
        let lua = mlua::Lua::new();
        let find: mlua::Function = lua.load("string.find").eval().unwrap();
        let items = "a b . %a %S %d [ab] [^a] [a-c] []] [%]-] %b() %f[a] %1 ( ) () * + - ? ^ $ % [";
        let items = Vec::from_iter(items.split(' '));
        let mut rng = Rng::new(1);
        let mut matches = 0;
        for _ in 0..50_000 {
            let pattern: String = (0..rng.below(7)).map(|_| *rng.pick(&items)).collect();
            let text = (0..rng.below(12)).map(|_| *rng.pick(b"aaab1 ()]-") as char);
            let text: String = text.collect();
            if let Ok((first, last)) =
                find.call::<(Option<usize>, Option<usize>)>((&*text, &*pattern))
            {
                let expected = first.zip(last).map(|(first, last)| first - 1..last);
                let mut search =
                    PatternSearch::new(text.as_bytes(), pattern.as_bytes(), true, &|_| Ok(()));
                let found = if search.is_literal() {
                    search.find_bytes(0)
                } else {
                    search.find(0)
                };
                assert_eq!(found.unwrap(), expected, "{pattern} in {text}");
                matches += usize::from(expected.is_some());
            }
        }
        assert!(matches > 10_000);
    }
}
