//! An order book with price-time priority: the best price trades first, and the older order wins a
//! tie.

use {
    mosaik::machines::{Context, Machine},
    serde::{Deserialize, Serialize},
    std::collections::BTreeMap,
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) enum Side {
    Buy,
    Sell,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) enum Instruction {
    /// Places an order: matches it against resting orders at `price` or better, and adds any
    /// remainder to the book. The outcome is the order's number.
    Place {
        trader: String,
        side: Side,
        price: u64,
        quantity: u64,
    },
    /// Cancels the unfilled part of an order, if the order belongs to `trader`.
    Cancel { trader: String, order: u64 },
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Trade {
    pub(crate) price: u64,
    pub(crate) quantity: u64,
    pub(crate) buyer: String,
    pub(crate) seller: String,
}

#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct View {
    pub(crate) best_bid: Option<u64>,
    pub(crate) best_ask: Option<u64>,
    /// The number of orders that are still in the book, waiting for a match.
    pub(crate) open: usize,
    pub(crate) instructions: u64,
    pub(crate) trades: Vec<Trade>,
}

/// An order's sort key: its price rank, then its number. Bid prices are inverted so that the best
/// order comes first on both sides.
type Place = (u64, u64);

#[derive(Debug, Serialize, Deserialize)]
struct Open {
    trader: String,
    quantity: u64,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Book {
    instructions: u64,
    bids: BTreeMap<Place, Open>,
    asks: BTreeMap<Place, Open>,
    trades: Vec<Trade>,
}

impl Side {
    /// Converts a price to its sort rank on this side, or a rank back to its price.
    const fn rank(self, price: u64) -> u64 {
        match self {
            Self::Buy => u64::MAX - price,
            Self::Sell => price,
        }
    }
}

impl Book {
    fn queue(&mut self, side: Side) -> &mut BTreeMap<Place, Open> {
        match side {
            Side::Buy => &mut self.bids,
            Side::Sell => &mut self.asks,
        }
    }

    fn place(&mut self, number: u64, side: Side, limit: u64, mut order: Open) {
        let other = match side {
            Side::Buy => Side::Sell,
            Side::Sell => Side::Buy,
        };
        while order.quantity > 0 {
            let Some(mut best) = self.queue(other).first_entry() else {
                break;
            };
            let price = other.rank(best.key().0);
            let crosses = match side {
                Side::Buy => price <= limit,
                Side::Sell => price >= limit,
            };
            if !crosses {
                break;
            }
            let quantity = order.quantity.min(best.get().quantity);
            order.quantity -= quantity;
            best.get_mut().quantity -= quantity;
            let resting = best.get().trader.clone();
            if best.get().quantity == 0 {
                best.remove();
            }
            let (buyer, seller) = match side {
                Side::Buy => (order.trader.clone(), resting),
                Side::Sell => (resting, order.trader.clone()),
            };
            self.trades.push(Trade {
                price,
                quantity,
                buyer,
                seller,
            });
        }
        if order.quantity > 0 {
            self.queue(side).insert((side.rank(limit), number), order);
        }
    }

    fn cancel(&mut self, trader: &str, number: u64) {
        let is_it = |(_, other): &Place, open: &Open| *other == number && open.trader == trader;
        self.bids.retain(|place, open| !is_it(place, open));
        self.asks.retain(|place, open| !is_it(place, open));
    }
}

impl Machine for Book {
    type Command = Instruction;
    /// The instruction's number.
    type Outcome = u64;
    type Query = ();
    type Answer = View;
    type Output = ();

    fn apply(&mut self, instruction: Instruction, _: &mut Context<'_, Self>) -> u64 {
        self.instructions += 1;
        match instruction {
            Instruction::Place {
                trader,
                side,
                price,
                quantity,
            } => self.place(self.instructions, side, price, Open { trader, quantity }),
            Instruction::Cancel { trader, order } => self.cancel(&trader, order),
        }
        self.instructions
    }

    fn query(&self, (): ()) -> View {
        let best = |queue: &BTreeMap<Place, Open>, side: Side| {
            queue.first_key_value().map(|(place, _)| side.rank(place.0))
        };
        View {
            best_bid: best(&self.bids, Side::Buy),
            best_ask: best(&self.asks, Side::Sell),
            open: self.bids.len() + self.asks.len(),
            instructions: self.instructions,
            trades: self.trades.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn order(book: &mut Book, number: u64, trader: &str, side: Side, price: u64, quantity: u64) {
        let trader = trader.to_owned();
        book.place(number, side, price, Open { trader, quantity });
    }

    #[test]
    fn orders_match_by_price_then_time() {
        let mut book = Book::default();
        order(&mut book, 1, "late", Side::Sell, 101, 5);
        order(&mut book, 2, "first", Side::Sell, 100, 5);
        order(&mut book, 3, "second", Side::Sell, 100, 5);
        order(&mut book, 4, "buyer", Side::Buy, 101, 12);
        let trades = book.trades.iter();
        let trades: Vec<_> = trades
            .map(|trade| (trade.seller.as_str(), trade.price, trade.quantity))
            .collect();
        assert_eq!(
            trades,
            [("first", 100, 5), ("second", 100, 5), ("late", 101, 2)]
        );
        assert_eq!(book.query(()).best_ask, Some(101));
    }

    #[test]
    fn an_unmatched_order_rests_until_its_trader_cancels_it() {
        let mut book = Book::default();
        order(&mut book, 1, "a", Side::Buy, 99, 5);
        order(&mut book, 2, "b", Side::Sell, 100, 5);
        book.cancel("b", 1);
        assert_eq!(book.query(()).best_bid, Some(99));
        book.cancel("a", 1);
        assert_eq!((book.query(()).best_bid, book.query(()).open), (None, 1));
        assert_eq!(book.trades, []);
    }
}
