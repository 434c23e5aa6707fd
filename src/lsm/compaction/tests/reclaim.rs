//! Choices on a disk that is nearly full.

use super::*;

/// Chooses with so many free bytes, while space is reclaimed.
fn choose_with(levels: &Levels, room_bytes: u64) -> Option<Choice> {
    let options = options();
    pick(&Situation {
        shape: shape(levels),
        options: &options,
        gc_watermark: 5,
        running: &[],
        room_bytes,
        compacted: 0,
        reclaims: true,
        purgeable: Default::default(),
    })
}

/// Makes two of the ten versions of a table tombstones.
fn add_tombstones(table: &mut TableInfo) {
    table.properties.tombstones = 2;
}

#[test]
fn tombstones_sink_to_the_keys_that_they_delete_and_are_removed_there() {
    let mut tables = levels(&[(0, 1..=9), (6, 1..=4), (6, 20..=29)]);
    assert_eq!(choose_with(&tables, u64::MAX), None, "nothing is deleted");
    add_tombstones(&mut tables[0][0]);
    assert_eq!(choose(&tables, &[]), None, "usually this can wait");
    let choice = choose_with(&tables, u64::MAX).expect("a choice");
    assert_eq!(choice.inputs, [(0, 0..1), (6, 0..1)]);
    assert!(choice.is_bottom);
    // On the way down, and at the end of it.
    let mut below = levels(&[(5, 1..=9), (6, 1..=4)]);
    add_tombstones(&mut below[5][0]);
    let choice = choose_with(&below, u64::MAX).expect("a choice");
    assert_eq!(choice.inputs, [(5, 0..1), (6, 0..1)]);
    let mut last = levels(&[(6, 1..=4)]);
    add_tombstones(&mut last[6][0]);
    let choice = choose_with(&last, u64::MAX).expect("a choice");
    assert_eq!((choice.inputs, choice.output_level), (vec![(6, 0..1)], 6));
}

#[test]
fn a_merge_is_chosen_only_if_its_output_fits() {
    let mut tables = levels(&[(0, 1..=9), (0, 1..=9), (0, 1..=9), (6, 5..=6)]);
    tables[0][0].bytes = 5 * TABLE_BYTES;
    let inputs = |room: u64| choose_with(&tables, room * TABLE_BYTES).map(|choice| choice.inputs);
    let all = vec![(0, 0..1), (0, 1..2), (0, 2..3), (6, 0..1)];
    assert_eq!(inputs(8), Some(all));
    // The older tables go down first: no version passes an older one.
    assert_eq!(inputs(7), Some(vec![(0, 1..2), (0, 2..3), (6, 0..1)]));
    assert_eq!(inputs(2), Some(vec![(0, 2..3), (6, 0..1)]));
    assert_eq!(inputs(1), None);
}
