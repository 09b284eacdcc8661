//! Compares the path of a test with the shape of the items, to find misspelled fields.

use mosaik_primitives::shape::{Node, Shape};

/// Returns `false` only if no value of the shape has a field at `path`.
pub(super) fn may_have(shape: &Shape, path: &[String]) -> bool {
    let (nodes, mut at) = (shape.nodes(), 0);
    for segment in path {
        // The bound is for a peer's option that contains itself.
        for _ in nodes {
            let Node::Option(of) = nodes[usize::from(at)] else {
                break;
            };
            at = of;
        }
        let index = segment.parse::<usize>().ok();
        let next = match &nodes[usize::from(at)] {
            Node::Any | Node::Bytes => return true,
            Node::Map(_, of) => Some(*of),
            Node::Seq(of) | Node::Array(_, of) => index.map(|_| *of),
            Node::Tuple(of) => index.and_then(|index| of.get(index).copied()),
            Node::Struct(record) => record
                .fields
                .iter()
                .find(|it| *it.name == **segment)
                .map(|it| it.of),
            Node::Enum(variants) => variants
                .iter()
                .find(|it| *it.name == **segment)
                .and_then(|it| it.of),
            _ => None,
        };
        let Some(next) = next else { return false };
        at = next;
    }
    true
}

#[cfg(test)]
mod tests {
    use {
        crate::subscription::Criteria,
        mosaik_primitives::shape::Shape,
        serde::{Deserialize, Serialize},
        std::collections::BTreeMap,
    };

    #[derive(Serialize, Deserialize)]
    enum Payment {
        Card { number: u8 },
    }

    #[derive(Serialize, Deserialize)]
    struct Order {
        payment: Option<Payment>,
        lines: Vec<(bool, u8)>,
        extras: BTreeMap<String, u8>,
    }

    #[test]
    fn a_field_is_unknown_exactly_if_a_full_item_lacks_it() {
        let order = Order {
            payment: Some(Payment::Card { number: 1 }),
            lines: vec![(true, 1)],
            extras: [("gift".to_owned(), 1)].into(),
        };
        let shape = Shape::of::<Order>().unwrap();
        let known = "payment.Card.number lines.0.1 extras.gift";
        let unknown = "paymnt payment.number payment.Card.nr lines.first lines.0.2 extras.gift.x";
        for path in known.split(' ').chain(unknown.split(' ')) {
            let criteria = Criteria::field(path).eq(1);
            let expected = (!criteria.matches(&order)).then(|| path.to_owned());
            assert_eq!(criteria.unknown_field(&shape), expected);
        }
    }
}
