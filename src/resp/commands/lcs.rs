//! The longest common subsequence of two strings.

use bytes::Bytes;

use super::{integer, keyword};
use crate::{
    frame::{Fallible, RespFrame, error, syntax_error},
    workspace::Workspace,
};

/// The greatest product of the two lengths. The time and the memory are proportional to it.
const CELLS_MAX: usize = 1 << 21;

/// Adjacent bytes of the subsequence: their first place in each string, and their number.
type CommonRun = ([usize; 2], usize);

pub(crate) fn lcs(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let (mut wants_length, mut wants_places, mut wants_run_lengths) = (false, false, false);
    let (mut length_min, mut options) = (0, words[3..].iter());
    while let Some(option) = options.next() {
        match keyword(option).as_str() {
            "len" => wants_length = true,
            "idx" => wants_places = true,
            "withmatchlen" => wants_run_lengths = true,
            "minmatchlen" => length_min = integer(options.next().ok_or_else(syntax_error)?)?,
            _ => return Err(syntax_error()),
        }
    }
    if wants_length && wants_places {
        return Err(error(
            "If you want both the length and indexes, please just use IDX.",
        ));
    }
    let a = keys.value(&words[1])?.unwrap_or_default();
    let b = keys.value(&words[2])?.unwrap_or_default();
    let cells = (a.len() + 1).saturating_mul(b.len() + 1);
    if cells > CELLS_MAX {
        return Err(keys.refuse(format_args!(
            "the product of the lengths is above {CELLS_MAX}: compare the strings in the client"
        )));
    }
    keys.meter.charge(cells as u64 / 2)?;
    let runs = common_runs(&a, &b);
    let length = RespFrame::count(runs.iter().map(|(_, length)| length).sum());
    if wants_length {
        return Ok(length);
    }
    if !wants_places {
        let parts = runs
            .iter()
            .rev()
            .map(|([at, _], length)| &a[*at..at + length]);
        return Ok(RespFrame::text(parts.collect::<Vec<_>>().concat()));
    }
    let describe = |(starts, length): &CommonRun| {
        let span = |at: usize| RespFrame::Array([at, at + length - 1].map(RespFrame::count).into());
        let length = wants_run_lengths.then(|| RespFrame::count(*length));
        RespFrame::Array(starts.map(span).into_iter().chain(length).collect())
    };
    let long = runs
        .iter()
        .filter(|(_, length)| *length as i64 >= length_min);
    let matches = RespFrame::Array(long.map(describe).collect());
    Ok(RespFrame::map([("matches", matches), ("len", length)]))
}

/// Returns the runs of a longest common subsequence, the last one first.
fn common_runs(a: &[u8], b: &[u8]) -> Vec<CommonRun> {
    let width = b.len() + 1;
    // The length for each pair of prefixes.
    let mut lengths = vec![0_u16; (a.len() + 1) * width];
    for (i, j) in (1..=a.len()).flat_map(|i| (1..width).map(move |j| (i, j))) {
        let cell = i * width + j;
        lengths[cell] = match a[i - 1] == b[j - 1] {
            true => lengths[cell - width - 1] + 1,
            false => lengths[cell - width].max(lengths[cell - 1]),
        };
    }
    let (mut i, mut j, mut runs) = (a.len(), b.len(), Vec::<CommonRun>::new());
    while i > 0 && j > 0 {
        if a[i - 1] == b[j - 1] {
            let longer = runs.pop_if(|(starts, _)| *starts == [i, j]);
            (i, j) = (i - 1, j - 1);
            runs.push(([i, j], 1 + longer.map_or(0, |(_, length)| length)));
        } else if lengths[(i - 1) * width + j] > lengths[i * width + j - 1] {
            i -= 1;
        } else {
            j -= 1;
        }
    }
    runs
}
