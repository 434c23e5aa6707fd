//! Commands on the bits of a string. Bit 0 is the most significant one of the first byte.

use bytes::Bytes;

use super::{integer, keyword, parse_integer, strings::places};
use crate::{
    frame::{Fallible, RespFrame, error, syntax_error},
    workspace::Workspace,
};

/// Returns the byte and the mask of the bit at an offset.
fn bit_at(offset: &[u8]) -> Fallible<(u32, u8)> {
    let offset = parse_integer(offset).and_then(|offset| u32::try_from(offset).ok());
    let offset = offset.ok_or_else(|| error("bit offset is not an integer or out of range"))?;
    Ok((offset / 8, 0x80 >> (offset % 8)))
}

pub(crate) fn getbit(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let (place, mask) = bit_at(&words[2])?;
    let value = keys.value(&words[1])?.unwrap_or_default();
    Ok((value.get(place as usize).is_some_and(|it| it & mask != 0)).into())
}

pub(crate) fn setbit(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let (place, mask) = bit_at(&words[2])?;
    let Some(bit @ (0 | 1)) = parse_integer(&words[3]) else {
        return Err(error("bit is not an integer or out of range"));
    };
    let mut value = keys.get(&words[1])?.unwrap_or_default();
    let mut bytes = keys.copy_for_change(&value.bytes, u64::from(place) + 1)?;
    let before = bytes[place as usize];
    bytes[place as usize] = if bit == 1 {
        before | mask
    } else {
        before & !mask
    };
    if bytes != value.bytes {
        value.bytes = bytes.into();
        keys.put(&words[1], value)?;
    }
    Ok((before & mask != 0).into())
}

pub(crate) fn bitcount(keys: &mut Workspace, words: &[Bytes]) -> Fallible {
    let bound = |place: usize, default| words.get(place).map_or(Ok(default), |it| integer(it));
    let (first, last) = (bound(2, 0)?, bound(3, -1)?);
    let bits_of_place = match words.get(4).map(|unit| keyword(unit)).as_deref() {
        None | Some("byte") if words.len() <= 5 => 8,
        Some("bit") if words.len() == 5 => 1,
        _ => return Err(syntax_error()),
    };
    let value = keys.value(&words[1])?.unwrap_or_default();
    let range = places(first, last, 8 * value.len() / bits_of_place);
    // Counting is several times slower than copying.
    keys.meter.charge_bytes(4 * value.len())?;
    let before = |place: usize| {
        let (whole, rest) = (place * bits_of_place / 8, place * bits_of_place % 8);
        let part = value.get(whole).map_or(0, |byte| byte & !(0xff >> rest));
        let bytes = value[..whole].iter().chain([&part]);
        bytes.map(|byte| byte.count_ones() as usize).sum::<usize>()
    };
    Ok(RespFrame::count(before(range.end) - before(range.start)))
}
