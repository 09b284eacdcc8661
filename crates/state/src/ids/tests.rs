//! Compares the memory with a plain list, and pins its limits and its format.

use {super::*, mosaik_primitives::prng::Prng, std::collections::VecDeque};

/// A value that claims to own this many bytes.
#[derive(Clone, Copy, Debug, PartialEq, Serialize, Deserialize)]
struct Owning(u64);

impl Value for Owning {
    const BYTES: u64 = 30;

    fn heap_bytes(&self) -> u64 {
        self.0
    }
}

fn saved(ids: &Ids<Owning>) -> Vec<u8> {
    let mut bytes = Vec::new();
    ids.queue().write(&mut bytes).unwrap();
    bytes
}

#[test]
fn an_id_stays_for_the_window_and_then_while_it_is_among_the_latest() {
    let (mut ids, count) = (Ids::default(), 5 * MIN_COUNT as u128);
    for id in 0..count {
        ids.insert(id, Owning(0), expiry(500));
    }
    ids.expire(500 + WINDOW_MS);
    assert!((0..count).all(|id| ids.get(id).is_some()));
    ids.expire(ids.surplus_ends_at().unwrap());
    let oldest = count - MIN_COUNT as u128;
    assert!((0..count).all(|id| ids.get(id).is_some() == (id >= oldest)));
    assert_eq!(ids.surplus_ends_at(), None);
}

#[test]
fn a_replica_that_is_often_restored_agrees_with_a_plain_list() {
    for seed in 0..4 {
        let mut random = Prng::new(seed);
        let (mut ids, mut twin) = (Ids::default(), Ids::default());
        let (mut list, mut now, mut bytes) = (VecDeque::new(), 0, 0);
        for id in 0..30_000_u128 {
            now += random.below(20 << seed) as u64;
            let value = Owning(random.below(8 << 10) as u64);
            let until = if random.below(50) == 0 {
                0
            } else {
                expiry(now)
            };
            for ids in [&mut ids, &mut twin] {
                ids.expire(now);
                ids.insert(id, value, until);
            }
            list.push_back((id, value, until));
            bytes += value.0;
            while let Some((_, value, _)) =
                list.pop_front_if(|(.., until)| bytes > MAX_OLD_HEAP_BYTES && *until <= now)
            {
                bytes -= value.0;
            }
            assert_eq!(ids.len(), list.len(), "seed {seed}");
            if id % 7_000 == 6_999 {
                for ids in [&mut ids, &mut twin] {
                    ids.forget(|value| value.0 == 0);
                }
                list.retain(|(_, value, _)| value.0 != 0);
                twin = Ids::read(&mut &saved(&twin)[..]).unwrap();
            }
        }
        assert!(
            list.iter()
                .all(|(id, value, _)| ids.get(*id) == Some(value))
        );
        assert!((0..list[0].0).all(|id| twin.get(id).is_none()));
        assert_eq!(saved(&ids), saved(&twin));
    }
}

#[test]
fn the_budget_is_reached_without_evicting_and_is_freed_by_time() {
    let mut ids = Ids::default();
    for id in 0..256_u128 {
        assert!(!ids.is_full());
        ids.insert(id, Owning(1 << 20), expiry(0));
    }
    assert!(ids.is_full() && ids.get(0_u128).is_some());
    ids.expire(expiry(0));
    assert_eq!((ids.is_full(), ids.len()), (false, 16));
}

#[test]
fn the_format_is_pinned_and_no_part_of_it_is_accepted() {
    let mut ids = Ids::default();
    ids.insert(1_u128, Owning(2), 0);
    ids.insert(u128::MAX, Owning(3), 9);
    let bytes = saved(&ids);
    let expected = [
        &[4, 0, 0, 0, 0, 0, 0, 0, 1, 1, 9, 1][..],
        &[27, 0, 0, 0, 0, 0, 0, 0, 2],
        &[1, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 0, 2],
        &[255; 12],
        &[3],
    ];
    assert_eq!(bytes, expected.concat());
    assert!((0..bytes.len()).all(|len| Ids::<Owning>::read(&mut &bytes[..len]).is_err()));
}
