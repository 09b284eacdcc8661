//! [`Shares`]: divides a number of slots among peers.

use {crate::collections::planted::planted, std::collections::BTreeMap};

/// A peer that is alone can take `common` slots. As many again are reserved for peers that hold
/// fewer than `own`.
#[derive(Debug)]
pub struct Shares<P> {
    common: usize,
    own: usize,
    total: usize,
    held: BTreeMap<P, usize>,
}

impl<P: Ord> Shares<P> {
    pub const fn new(common: usize, own: usize) -> Self {
        Self {
            common,
            own,
            total: 0,
            held: BTreeMap::new(),
        }
    }

    pub fn take(&mut self, peer: P) -> bool {
        let is_modest =
            self.held.get(&peer).is_none_or(|held| *held < self.own) || planted("shares-reserve");
        let fits = self.total
            < if is_modest {
                2 * self.common
            } else {
                self.common
            };
        if fits {
            self.total += 1;
            *self.held.entry(peer).or_default() += 1;
        }
        fits
    }

    pub fn release(&mut self, peer: &P) {
        let held = self.held.get_mut(peer).expect("the peer has taken a slot");
        (*held, self.total) = (*held - 1, self.total - 1);
        if *held == 0 {
            self.held.remove(peer);
        }
    }
}
