//! Unified diffs of lines.

use std::{collections::HashMap, ops::Range};

/// Context lines before and after a change.
const CONTEXT: usize = 3;

/// Pairs of lines that are compared. Longer texts with more changes are shown as one change.
const MAX_PAIRS: usize = 1 << 20;

/// Lines of a text from which on its frequent lines start no common block.
const LONG_TEXT: usize = 200;

/// A run of equal lines, or of changed ones.
struct Run {
    is_equal: bool,
    old: Range<usize>,
    new: Range<usize>,
}

/// Lines that both texts have.
struct Block {
    old_start: usize,
    new_start: usize,
    length: usize,
}

/// Returns the hunks with a line break before the first.
pub(super) fn unified(old: &[String], new: &[String]) -> String {
    let runs = runs(old, new);
    let mut out = String::new();
    let mut at = 0;
    while at < runs.len() {
        if runs[at].is_equal {
            at += 1;
            continue;
        }
        let mut end = at + 1;
        while end + 1 < runs.len() && runs[end].old.len() <= 2 * CONTEXT {
            end += 2;
        }
        if out.is_empty() {
            out.push('\n');
        }
        hunk(old, new, &runs[at..end], &mut out);
        at = end;
    }
    out
}

fn hunk(old: &[String], new: &[String], runs: &[Run], out: &mut String) {
    let (Some(first), Some(last)) = (runs.first(), runs.last()) else { return };
    let before = first.old.start.min(first.new.start).min(CONTEXT);
    let (old_end, new_end) = (last.old.end, last.new.end);
    let after = (old.len() - old_end).min(new.len() - new_end).min(CONTEXT);
    let (old_from, new_from) = (first.old.start - before, first.new.start - before);
    let range = |from: usize, to: usize| match to - from {
        1 => format!("{}", from + 1),
        0 => format!("{from},0"),
        count => format!("{},{count}", from + 1),
    };
    let (left, right) = (range(old_from, old_end + after), range(new_from, new_end + after));
    out.push_str(&format!("@@ -{left} +{right} @@\n"));
    let mut write = |mark: char, lines: &[String]| {
        for line in lines {
            out.push(mark);
            out.push_str(line);
            out.push('\n');
        }
    };
    write(' ', &old[old_from..first.old.start]);
    for run in runs {
        let (removed, added) = (&old[run.old.clone()], &new[run.new.clone()]);
        if run.is_equal {
            write(' ', removed);
        } else {
            write('-', removed);
            write('+', added);
        }
    }
    write(' ', &old[old_end..old_end + after]);
}

/// Divides both texts into runs, equal and changed ones alternating.
fn runs(old: &[String], new: &[String]) -> Vec<Run> {
    let mut matcher = Matcher::new(old, new);
    let mut blocks = Vec::new();
    let mut ranges = vec![(0..old.len(), 0..new.len())];
    while let Some((left, right)) = ranges.pop() {
        let block = matcher.longest(&left, &right);
        if block.length > 0 {
            ranges.push((left.start..block.old_start, right.start..block.new_start));
            ranges.push((
                block.old_start + block.length..left.end,
                block.new_start + block.length..right.end,
            ));
            blocks.push(block);
        }
    }
    blocks.sort_by_key(|block| block.old_start);
    let mut runs: Vec<Run> = Vec::new();
    let mut add = |is_equal, old: Range<usize>, new: Range<usize>| match runs.last_mut() {
        _ if old.is_empty() && new.is_empty() => {}
        Some(run) if run.is_equal == is_equal => (run.old.end, run.new.end) = (old.end, new.end),
        _ => runs.push(Run { is_equal, old, new }),
    };
    let (mut i, mut j) = (0, 0);
    for Block { old_start, new_start, length } in blocks {
        add(false, i..old_start, j..new_start);
        (i, j) = (old_start + length, new_start + length);
        add(true, old_start..i, new_start..j);
    }
    add(false, i..old.len(), j..new.len());
    runs
}

/// Finds common blocks by upstream's algorithm, which doesn't always lead to the smallest difference.
struct Matcher<'a> {
    old: &'a [String],
    new: &'a [String],
    /// Positions of the new lines, except for the frequent ones of a long text.
    positions: HashMap<&'a str, Vec<usize>>,
    pairs: usize,
}

impl<'a> Matcher<'a> {
    fn new(old: &'a [String], new: &'a [String]) -> Self {
        let mut positions = HashMap::<&str, Vec<usize>>::new();
        for (at, line) in new.iter().enumerate() {
            positions.entry(line).or_default().push(at);
        }
        positions.retain(|_, all| new.len() < LONG_TEXT || all.len() <= new.len() / 100 + 1);
        Self { old, new, positions, pairs: 0 }
    }

    /// Finds the first of the longest common blocks without frequent lines, and extends it by them.
    fn longest(&mut self, left: &Range<usize>, right: &Range<usize>) -> Block {
        let (mut i, mut j, mut length) = (left.start, right.start, 0);
        // Lengths of the common blocks that end with the previous old line, by their end in the new text.
        let mut previous = HashMap::<usize, usize>::new();
        for line in left.clone() {
            let equal = self.positions.get(self.old[line].as_str()).map_or(&[][..], Vec::as_slice);
            self.pairs += equal.len() + 1;
            if self.pairs > MAX_PAIRS {
                break;
            }
            let mut lengths = HashMap::new();
            for at in equal.iter().filter(|at| right.contains(at)) {
                let found = previous.get(at).unwrap_or(&0) + 1;
                lengths.insert(at + 1, found);
                if found > length {
                    (i, j, length) = (line + 1 - found, at + 1 - found, found);
                }
            }
            previous = lengths;
        }
        while i > left.start && j > right.start && self.old[i - 1] == self.new[j - 1] {
            (i, j, length) = (i - 1, j - 1, length + 1);
        }
        while i + length < left.end
            && j + length < right.end
            && self.old[i + length] == self.new[j + length]
        {
            length += 1;
        }
        Block { old_start: i, new_start: j, length }
    }
}
