//! Lists that keep only their newest items.

use std::collections::VecDeque;

/// Appends `item`. If `list` has `max` items, first drops the oldest.
pub fn push_bounded<T>(list: &mut VecDeque<T>, item: T, max: usize) {
    if list.len() == max {
        list.pop_front();
    }
    list.push_back(item);
}
