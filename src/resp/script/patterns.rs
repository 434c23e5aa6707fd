//! The cost of a search with a pattern of Lua.
//!
//! The interpreter backtracks within one instruction, for a time that is exponential in the length of the pattern. So the same search
//! is tried here first, with a limit on its steps. The result that a script sees is always the interpreter's.

/// The way in which a function of the library `string` searches.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum SearchMode {
    /// The first occurrence of the pattern's bytes.
    Plain,
    /// The first match.
    First,
    /// All matches.
    All,
    /// All matches, and `^` is no anchor.
    AllUnanchored,
}

/// The end of a search before its result: it has had all its steps, or the pattern is malformed.
struct SearchEnded;

/// The end of a match; `None` if there is none.
type MatchEnd = Result<Option<usize>, SearchEnded>;

struct PatternSearch<'a> {
    text: &'a [u8],
    /// The start of each capture, and its end once it is closed. A capture of a position ends before its start.
    captures: Vec<(usize, Option<usize>)>,
    steps: u64,
    steps_max: u64,
}

/// Returns the number of steps of a search from a place of the text on, and of its matches. It stops after more than `steps_max`.
pub(super) fn cost(
    text: &[u8],
    pattern: &[u8],
    from: usize,
    mode: SearchMode,
    steps_max: u64,
) -> (u64, u64) {
    let mut search = PatternSearch {
        text,
        captures: Vec::new(),
        steps: 0,
        steps_max,
    };
    let mut matches = 0;
    let _ = match mode {
        SearchMode::Plain => search.find_bytes(pattern, from),
        _ => search.find(pattern, from, mode, &mut matches),
    };
    (search.steps, matches)
}

/// Returns the length of the pattern's first item, which matches one byte.
fn item_length(pattern: &[u8]) -> Result<usize, SearchEnded> {
    let mut place = match pattern {
        [] | [b'%'] => return Err(SearchEnded),
        [b'%', ..] => return Ok(2),
        [b'[', b'^', ..] => 2,
        [b'[', ..] => 1,
        _ => return Ok(1),
    };
    loop {
        place += 1 + usize::from(*pattern.get(place).ok_or(SearchEnded)? == b'%');
        if pattern.get(place) == Some(&b']') {
            return Ok(place + 1);
        }
    }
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

impl PatternSearch<'_> {
    fn spend(&mut self, steps: usize) -> Result<(), SearchEnded> {
        self.steps += steps as u64;
        (self.steps <= self.steps_max)
            .then_some(())
            .ok_or(SearchEnded)
    }

    fn find_bytes(&mut self, bytes: &[u8], from: usize) -> Result<(), SearchEnded> {
        for start in from..self.text.len() {
            let pairs = self.text[start..].iter().zip(bytes);
            let equal = pairs.take_while(|(a, b)| a == b).count();
            self.spend(1 + equal)?;
            if equal == bytes.len() {
                break;
            }
        }
        Ok(())
    }

    fn find(
        &mut self,
        pattern: &[u8],
        mut place: usize,
        mode: SearchMode,
        matches: &mut u64,
    ) -> Result<(), SearchEnded> {
        // The interpreter reads a pattern up to its first zero.
        let pattern = pattern.split(|byte| *byte == 0).next().unwrap_or_default();
        let anchored = pattern.strip_prefix(b"^");
        let anchored = anchored.filter(|_| mode != SearchMode::AllUnanchored);
        while place <= self.text.len() {
            self.captures.clear();
            let end = self.match_at(place, anchored.unwrap_or(pattern))?;
            *matches += u64::from(end.is_some());
            if anchored.is_some() || end.is_some() && mode == SearchMode::First {
                break;
            }
            place = end.unwrap_or(0).max(place + 1);
        }
        Ok(())
    }

    fn has_item(&mut self, place: usize, item: &[u8]) -> Result<bool, SearchEnded> {
        self.spend(item.len())?;
        Ok((self.text.get(place)).is_some_and(|byte| is_item(item, *byte)))
    }

    fn match_at(&mut self, place: usize, pattern: &[u8]) -> MatchEnd {
        self.spend(1)?;
        let (next, rest) = match pattern {
            [] => return Ok(Some(place)),
            [b'$'] => return Ok((place == self.text.len()).then_some(place)),
            [b'(', b')', rest @ ..] => return self.open(place, (usize::MAX, Some(0)), rest),
            [b'(', rest @ ..] => return self.open(place, (place, None), rest),
            [b')', rest @ ..] => return self.close(place, rest),
            [b'%', b'b', open, close, rest @ ..] => (self.balanced(place, *open, *close)?, rest),
            [b'%', b'f', rest @ ..] => {
                let (set, rest) = rest.split_at(item_length(rest)?);
                self.spend(2 * set.len())?;
                let has = |place| is_item(set, *self.text.get(place).unwrap_or(&0));
                let is_frontier = !has(place.wrapping_sub(1)) && has(place);
                (is_frontier.then_some(place), rest)
            }
            [b'%', digit @ b'0'..=b'9', rest @ ..] => (self.repeated(place, *digit)?, rest),
            _ => return self.match_item(place, pattern),
        };
        next.map_or(Ok(None), |place| self.match_at(place, rest))
    }

    /// Matches a pattern that begins with an item for one byte, which may be repeated.
    fn match_item(&mut self, mut place: usize, pattern: &[u8]) -> MatchEnd {
        let (item, rest) = pattern.split_at(item_length(pattern)?);
        let (least, most, rest) = match rest {
            [b'?', rest @ ..] => (0, 1, rest),
            [b'*', rest @ ..] => (0, usize::MAX, rest),
            [b'+', rest @ ..] => (1, usize::MAX, rest),
            [b'-', rest @ ..] => loop {
                let end = self.match_at(place, rest)?;
                if end.is_some() || !self.has_item(place, item)? {
                    return Ok(end);
                }
                place += 1;
            },
            _ => (1, 1, rest),
        };
        let mut count = 0;
        while count < most && self.has_item(place + count, item)? {
            count += 1;
        }
        for count in (least..=count).rev() {
            if let end @ Some(_) = self.match_at(place + count, rest)? {
                return Ok(end);
            }
        }
        Ok(None)
    }

    fn open(&mut self, place: usize, capture: (usize, Option<usize>), rest: &[u8]) -> MatchEnd {
        self.captures.push(capture);
        let end = self.match_at(place, rest);
        self.captures.pop();
        end
    }

    fn close(&mut self, place: usize, rest: &[u8]) -> MatchEnd {
        let last = self.captures.iter().rposition(|(_, end)| end.is_none());
        let last = last.ok_or(SearchEnded)?;
        self.captures[last].1 = Some(place);
        let end = self.match_at(place, rest);
        self.captures[last].1 = None;
        end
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
        let Some(&(start, Some(end))) = self.captures.get(usize::from(digit.wrapping_sub(b'1')))
        else {
            return Err(SearchEnded);
        };
        let Some(captured) = self.text.get(start..end) else {
            return Ok(None);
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
        let count = "return function(text, pattern) return select(2, text:gsub(pattern, '')) end";
        let count: mlua::Function = lua.load(count).eval().unwrap();
        let items = "a b . %a %S %d [ab] [^a] [a-c] []] [%]-] %b() %f[a] %1 ( ) () * + - ? ^ $ % [";
        let (items, mut rng, mut found) = (Vec::from_iter(items.split(' ')), Rng::new(1), 0);
        for _ in 0..50_000 {
            let pattern: String = (0..rng.below(7)).map(|_| *rng.pick(&items)).collect();
            let text = (0..rng.below(12)).map(|_| *rng.pick(b"aaab1 ()]-") as char);
            let text: String = text.collect();
            if let Ok(expected) = count.call::<u64>((&*text, &*pattern)) {
                let (text, bytes) = (text.as_bytes(), pattern.as_bytes());
                let (_, matches) = cost(text, bytes, 0, SearchMode::All, u64::MAX);
                assert_eq!(matches, expected, "{pattern} in {}", text.escape_ascii());
                found += matches;
            }
        }
        assert!(found > 10_000);
    }
}
